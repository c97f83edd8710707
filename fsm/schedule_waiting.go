package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file maintains Schedule.Waiting. The list is shared with earlier versions of the schedule, so the methods that
// change it make a new one, and need a copy of the schedule that is not stored yet.

// WaitingTime is a time that is due or was requested, and has no run yet.
type WaitingTime struct {
	Ms     int64
	Reason WaitReason
}

// kind returns the kind of the time's run.
func (w WaitingTime) kind() RunKind {
	if w.Reason == fsmpb.WaitBackfill {
		return fsmpb.RunBackfill
	}
	return fsmpb.RunRegular
}

// WaitingMs returns the times that wait for one of the reasons, in the order of Waiting.
func (s *Schedule) WaitingMs(reasons ...WaitReason) (times []int64) {
	for _, w := range s.Waiting {
		if slices.Contains(reasons, w.Reason) {
			times = append(times, w.Ms)
		}
	}
	return times
}

// PendingMs returns all waiting times, earliest first.
func (s *Schedule) PendingMs() []int64 {
	times := s.WaitingMs(fsmpb.WaitDelayed, fsmpb.WaitQueued, fsmpb.WaitRequested, fsmpb.WaitBackfill)
	slices.Sort(times)
	return times
}

// CountWaiting returns how many times wait for a reason.
func (s *Schedule) CountWaiting(reason WaitReason) int {
	return s.waitingIndex(reason+1) - s.waitingIndex(reason)
}

// waitingIndex returns the index in Waiting at which the times with this reason begin.
func (s *Schedule) waitingIndex(reason WaitReason) int {
	i, _ := slices.BinarySearchFunc(s.Waiting, reason, func(w WaitingTime, r WaitReason) int { return int(w.Reason) - int(r) })
	return i
}

// queuedMs returns the time that waits as fsmpb.WaitQueued, or 0.
func (s *Schedule) queuedMs() int64 {
	if s.CountWaiting(fsmpb.WaitQueued) == 0 {
		return 0
	}
	return s.Waiting[s.waitingIndex(fsmpb.WaitQueued)].Ms
}

// firstWaiting returns the first time that no pause holds. Its Ms is 0 if there is none.
func (s *Schedule) firstWaiting() WaitingTime {
	i := 0
	if s.Paused {
		i = s.waitingIndex(fsmpb.WaitDelayed + 1)
	}
	if i == len(s.Waiting) || (s.Waiting[i].Reason == fsmpb.WaitBackfill && s.HoldsBackfill()) {
		return WaitingTime{}
	}
	return s.Waiting[i]
}

// addWaiting adds times behind those with the same reason.
func (s *Schedule) addWaiting(reason WaitReason, timesMs ...int64) {
	added := make([]WaitingTime, len(timesMs))
	for i, ms := range timesMs {
		added[i] = WaitingTime{ms, reason}
	}
	end := s.waitingIndex(reason + 1)
	s.Waiting = slices.Concat(s.Waiting[:end], added, s.Waiting[end:])
}

// takeWaiting removes the times that wait for a reason, and returns them.
func (s *Schedule) takeWaiting(reason WaitReason) []int64 {
	times := s.WaitingMs(reason)
	s.Waiting = slices.Concat(s.Waiting[:s.waitingIndex(reason)], s.Waiting[s.waitingIndex(reason+1):])
	return times
}

// dropWaiting removes w, which must be in the list, because it gets its run.
func (s *Schedule) dropWaiting(w WaitingTime) {
	i := slices.Index(s.Waiting, w)
	s.Waiting = slices.Concat(s.Waiting[:i], s.Waiting[i+1:])
	if w.Reason == fsmpb.WaitBackfill {
		s.Backfill = s.Backfill.withoutRuleFor(w.Ms)
	}
}

// delayQueued protects the queued time, if there is one, from being skipped.
func (s *Schedule) delayQueued() { s.addWaiting(fsmpb.WaitDelayed, s.takeWaiting(fsmpb.WaitQueued)...) }

// waitingFromPB returns the waiting times of a snapshot, which has a field for each reason.
func waitingFromPB(p *fsmpb.Schedule) []WaitingTime {
	var s Schedule
	s.addWaiting(fsmpb.WaitDelayed, p.DelayedMs...)
	if p.QueuedMs != 0 {
		s.addWaiting(fsmpb.WaitQueued, p.QueuedMs)
	}
	s.addWaiting(fsmpb.WaitRequested, p.WaitingMs...)
	s.addWaiting(fsmpb.WaitBackfill, p.Backfill.GetWaitingMs()...)
	return s.Waiting
}
