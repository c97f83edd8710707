package fsm

import (
	"cmp"
	"io"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/commandset"
)

// executorsSkipped is how many executor numbers are skipped after a restore,
// which must be more than an application has used since the archive was made.
// Spark needs the numbers to fit into 32 bits.
const executorsSkipped = 1 << 20

// PrepareRestore reads a snapshot from an archive and returns the state to
// continue with. Mesos may have moved on since the archive was made. So after the
// restore, a driver continues with the latest attempt that Mesos reports alive,
// tasks of unknown drivers are killed, and no number of a driver or executor is reused.
//
// Errors wrap ErrSnapshot.
func PrepareRestore(r io.Reader) (*View, error) {
	s := New()
	if err := s.Restore(r); err != nil {
		return nil, err
	}
	s.scalars.fromArchive = true
	s.scalars.claims = nil // the agents have changed since
	s.scalars.framework.Restored = s.scalars.framework.ID != ""
	var apps []*App
	s.records.apps.Scan(func(_ string, a *App) bool {
		if a.NextNumber > 0 {
			apps = append(apps, a)
		}
		return true
	})
	for _, a := range apps {
		next := *a
		next.NextNumber += executorsSkipped
		s.records.apps.Set(next.ID, &next)
	}
	s.markSchedulesRestored()
	s.markDriversUnconfirmed()
	s.forgetNodeStorage()
	return s.View(), nil
}

// forgetNodeStorage drops what an archive says about the nodes' keys and backups, which may have changed since.
// The nodes announce both again.
func (s *State) forgetNodeStorage() {
	s.View().Nodes(func(n *Node) bool {
		next := proto.CloneOf(n)
		next.Storage = nil
		s.records.nodes.Set(next.Id, next)
		return true
	})
}

// markDriversUnconfirmed marks the drivers that have not ended as Unconfirmed. Even a task that the archive knows may have been
// launched again under the same id, after the restore of an older archive. Like markSchedulesRestored, this needs no gate.
func (s *State) markDriversUnconfirmed() {
	t := &txn{State: s}
	s.View().After(0, func(d *Driver) bool {
		if d.State.Terminal() {
			return true
		}
		next := *d
		next.Unconfirmed, next.Run.Uncertain = true, d.scheduled()
		if d.State.Active() {
			a := *d.Current()
			a.Restored = true
			next.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
		}
		t.updateSilently(d, &next)
		return true
	})
}

// continueFrom copies into a state from an archive what must survive from the state that it replaces. These
// values are known only when the restore is applied, and are then the same on all nodes. The counters never
// go back, because Mesos may still run tasks of earlier drivers and applications, whose ids must not be
// reused. The journal is kept because it describes the cluster.
func (s *scalars) continueFrom(before *scalars) {
	s.fromArchive = false
	s.nextSeq, s.nextAppSeq = max(s.nextSeq, before.nextSeq), max(s.nextAppSeq, before.nextAppSeq)
	s.journal = before.journal
	s.framework.Former = ""
	if before.framework.ID != s.framework.ID {
		s.framework.Former = before.framework.ID
	}
}

// adopt makes the task in a status the current attempt of its driver, if the
// driver was restored from an archive and the task was launched after the archive
// was made.
func (t *txn) adopt(d *Driver, st *Status) bool {
	n, err := strconv.ParseUint("0"+strings.TrimPrefix(st.TaskId[len(d.ID):], retrySuffix), 10, 32)
	switch {
	case !t.scalars.framework.Restored || !TaskState(st.State).Alive():
		return false
	case err != nil || TaskID(d.ID, uint32(n)) != st.TaskId || uint32(n) < d.NextAttempt || n > maxImportedAttempt:
		return false
	}
	next := *d
	if d.State.Active() {
		before := *d.Current()
		before.EndedMs = t.timeMs
		next.Attempts = d.withAttempt(len(d.Attempts)-1, &before)
	}
	next.AttemptsForgotten += uint32(n) - d.NextAttempt
	a := &Attempt{Number: uint32(n), TaskID: st.TaskId, AgentID: st.AgentId, LaunchedMs: t.timeMs}
	if t.set >= commandset.AdoptedIdentitySince {
		a.FrameworkID = t.scalars.framework.ID + "-" + st.TaskId // unless it was launched after another restore
		a.LaunchedClockMs, a.Restored = t.clockMs, true
		next.Run.Held = false // its turn has come since
	}
	next.Run.Uncertain = false
	next.begin(a)
	return t.move(d, &next, EventAdopt, st.TaskId) == nil
}

func applyConfirmLaunches(t *txn, c *fsmpb.ConfirmLaunches) *fsmpb.Result {
	for _, l := range c.Launches {
		d, found := t.records.driver(DriverOfTask(l.TaskId))
		if !found || !d.Unconfirmed || !d.State.Active() || d.Current().TaskID != l.TaskId {
			continue
		}
		next, a := *d, *d.Current()
		a.AgentHost = cmp.Or(clip(l.AgentHost), a.AgentHost)
		if l.FrameworkId != "" && len(l.FrameworkId)+len(l.SecretHash) <= maxText {
			a.FrameworkID, a.SecretHash = l.FrameworkId, l.SecretHash
		}
		next.Attempts, next.Unconfirmed = d.withAttempt(len(d.Attempts)-1, &a), false
		t.updateSilently(d, &next)
	}
	return ok()
}
