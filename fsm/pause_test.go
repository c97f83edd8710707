package fsm

import (
	"bytes"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// resume ends the pause.
func (n *node) resume() {
	n.t.Helper()
	n.ok(fsmpb.NumberRecordEvent,
		&fsmpb.RecordEvent{Event: &ClusterEvent{What: fsmpb.JournalClusterResumed, Subject: n.s.View().Pause().GetId()}})
}

// The leader may have planned the launch before the pause began.
func TestAPauseRefusesTheLaunchesOfEarlierDrivers(t *testing.T) {
	n := newNode(t)
	n.framework(FrameworkSubscribe, "fw")
	earlier := n.submit(nil)
	n.ok(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &ClusterEvent{What: fsmpb.JournalClusterPaused}})
	r := n.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: earlier, TaskId: earlier}}})
	wantCode(t, r.Launches[0].Code, CodeConflict)
	n.launch(n.submit(nil))
	n.resume()
	n.launch(earlier)
}

// recordAt applies an event for the journal in an entry of a command set.
func recordAt(t *testing.T, s *State, set uint32, what, subject string) Code {
	t.Helper()
	index := s.Index() + 1
	stamp := Stamp{RequestID: RequestID{byte(index)}, TimeMs: 1000}
	data, err := Encode(fsmpb.NumberRecordEvent, stamp, &fsmpb.RecordEvent{Event: &ClusterEvent{What: what, Subject: subject}})
	assert.NoError(t, err)
	r, err := fsmpb.DecodeResult(s.Apply(index, StampClock(data, 1000, set)))
	assert.NoError(t, err)
	return Code(r.Code)
}

func TestAResumeEndsOnlyThePauseThatItNames(t *testing.T) {
	s := New()
	recordAt(t, s, CommandVersion, fsmpb.JournalClusterPaused, "")
	first := s.View().Pause().GetId()
	s.Recover(time.Time{})
	loaded := New()
	assert.NoError(t, loaded.Restore(bytes.NewReader(snapshotOf(s.View()))))
	assert.Equal(t, "ending the earlier pause", recordAt(t, loaded, CommandVersion, fsmpb.JournalClusterResumed, first), CodeConflict)
	recordAt(t, loaded, CommandVersion, fsmpb.JournalClusterResumed, s.View().Pause().GetId())
	assert.Equal(t, "the pause after the resume", loaded.View().Pause().GetId(), "")
}

// A member that ran 0.9.0 during the restore has dropped the pause, and may be upgraded before the cluster resumes.
func TestMembersAgreeAlthoughOneLacksAnEarlyPause(t *testing.T) {
	const before = commandset.ClusterPauseSince - 1
	paused, lacking := New(), New()
	for _, s := range []*State{paused, lacking} {
		recordAt(t, s, before, fsmpb.JournalNodeStarted, "")
		s.Recover(time.Time{})
	}
	lacking.scalars.pause = nil
	id := paused.View().Pause().GetId()
	for _, subject := range []string{"another", id} {
		assert.Equal(t, "the cluster is paused", paused.View().Pause() != nil, true)
		for _, s := range []*State{paused, lacking} {
			assert.Equal(t, "the result of a resume", recordAt(t, s, CommandVersion, fsmpb.JournalClusterResumed, subject), CodeOK)
		}
		same := bytes.Equal(snapshotOf(paused.View().Comparable()), snapshotOf(lacking.View().Comparable()))
		assert.Equal(t, "the members' checksums are the same", same, true)
	}
	assert.Equal(t, "the pause after the resume", paused.View().Pause().GetId(), "")
}

// An earlier run for the same time may be going on without a record.
func TestAPauseRefusesTheLaunchOfANewRunOfASchedule(t *testing.T) {
	n := subscribed(t)
	n.scheduled("nightly", schedule.OverlapForbid)
	n.ok(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &ClusterEvent{What: fsmpb.JournalClusterPaused}})
	run := n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", TimesMs: []int64{n.now}}).DriverId
	r := n.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: run, TaskId: run}}})
	wantCode(t, r.Launches[0].Code, CodeConflict)
	n.resume()
	n.launch(run)
}
