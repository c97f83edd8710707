package fsm

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// A cluster is paused by going back in time (see goBack), or by an operator. Until an operator resumes it, the leader
// launches no driver that is in doubt, lets no schedule start a run, and kills no task that the state lacks.
//
// A restore must pause the cluster even before commandset.ClusterPauseSince, when a member may still run a release that drops
// the pause. Such a pause is Early: some members may lack it, so no result of Apply and no checksum depends on it, and
// only the leader enforces it. It must also be possible to end it then. So pausing and resuming are events for the
// journal, which every release records in the same way, and not commands of their own.

// Pause says why a cluster is paused, and which drivers it holds back. It must not be modified.
type Pause = fsmpb.Pause

// Pause returns the cluster's pause, or nil.
func (v *View) Pause() *Pause { return v.scalars.pause }

// Paused reports whether the cluster is paused. It is cheaper than taking a View.
func (s *State) Paused() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.pause != nil
}

// HeldByPause reports whether d waits for a launch that the cluster's pause forbids.
func (v *View) HeldByPause(d *Driver) bool { return v.scalars.heldByPause(d) }

// heldByPause holds for the drivers from before the pause, and for all runs of schedules, because an earlier run may
// still be going on without a record.
func (s *scalars) heldByPause(d *Driver) bool {
	return s.pause != nil && d.awaitsLaunch() && (d.Seq < s.pause.NextSeq || d.scheduled())
}

// WaitsForUnknownTasks reports whether d must not be launched beside a task that the state lacks, because that task may
// be of the same named run or schedule, or one that d is meant to replace. Only the leader knows whether there is such a task.
func (d *Driver) WaitsForUnknownTasks() bool {
	return d.awaitsLaunch() && (d.NamedRun != nil || d.Exclusive || d.scheduled())
}

// Comparable returns the part of v that is the same on all members.
func (v *View) Comparable() *View {
	if v.scalars.hasFirmPause() {
		return v
	}
	return v.WithoutPause()
}

// WithoutPause returns a view that lacks the cluster's pause.
func (v *View) WithoutPause() *View {
	rest := &View{records: v.records, scalars: v.scalars}
	rest.scalars.pause = nil
	return rest
}

// hasFirmPause reports whether there is a pause that every member has.
func (s *scalars) hasFirmPause() bool { return s.pause != nil && !s.pause.Early }

// pauseAfterGoingBack is the step of goBack that pauses the cluster. It must follow skipChangeNumbers, which makes the
// id differ from those of earlier restores.
func (s *State) pauseAfterGoingBack(now Present) {
	s.scalars.pause = &Pause{
		Id: fmt.Sprint("restore-", s.scalars.nextChange), NextSeq: s.scalars.nextSeq,
		Restored: true, Early: now.CommandSet < commandset.ClusterPauseSince,
	}
}

// changePause pauses or resumes the cluster if e says so, and returns nil or the refusal. The event that resumes has
// the pause's id as its subject, so that it cannot end a later pause, which its sender has not reviewed.
func (t *txn) changePause(e *ClusterEvent) *fsmpb.Result {
	switch pause := t.scalars.pause; {
	case e.What == fsmpb.JournalClusterPaused && t.set >= commandset.ClusterPauseSince:
		restored := t.scalars.hasFirmPause() && pause.Restored
		t.scalars.pause = &Pause{Id: fmt.Sprint("operator-", t.scalars.index), NextSeq: t.scalars.nextSeq, Restored: restored}
	case e.What != fsmpb.JournalClusterResumed:
	case e.Subject == pause.GetId():
		t.scalars.pause = nil
	case t.scalars.hasFirmPause():
		return refuse(CodeConflict, "%s", fsmpb.PausedAgainReason)
	}
	return nil
}
