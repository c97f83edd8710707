package dispatcher

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The journal is the cluster's replicated history of notable events, such as elections, unhealthy nodes and lost
// agents. Any node can add an event with Service.Record. In addition, the leader periodically compares what it sees
// with the journal, and records the differences. Both are best effort: nothing waits for the journal.

const (
	// maxQueuedEvents limits the events from Record that wait to be written.
	maxQueuedEvents = 64
	// journalCheckInterval is how often the leader compares the nodes' health and the queue with the journal.
	journalCheckInterval = time.Second
	// steadyChecks is how many consecutive checks must find a difference before it is recorded, so that a node that
	// flaps or starts a little late does not flood the journal.
	steadyChecks = 3
	// fullQueueChecks is the number of checks between repeated reports of a full queue.
	fullQueueChecks = 60
)

// journalEvent is an event that waits to be written. Its stamp is taken when it is queued, so the journal shows when it
// happened.
type journalEvent struct {
	*fsm.ClusterEvent
	stamp fsm.Stamp
}

// Record adds an event to the journal as soon as the log allows. It never blocks. If there is no
// leader for Config.SubmitWait, or if too many events wait, the event is only logged on this node.
func (s *Service) Record(e *fsm.ClusterEvent) {
	select {
	case s.events <- journalEvent{e, s.stamp("", "")}:
	default:
		s.logUnrecorded(e, fmt.Errorf("%d others are waiting", maxQueuedEvents))
	}
}

// WriteEvents writes the events given to Record, one at a time, until ctx ends. Run it in a goroutine on every node.
func (s *Service) WriteEvents(ctx context.Context) {
	for {
		select {
		case e := <-s.events:
			s.writeEvent(ctx, e)
		case <-ctx.Done():
			return
		}
	}
}

// writeEvent commits one event, and logs it if that fails.
func (s *Service) writeEvent(ctx context.Context, e journalEvent) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	_, err := s.write(ctx, fsmpb.NumberRecordEvent, e.stamp, &fsmpb.RecordEvent{Event: e.ClusterEvent}, nil)
	if err != nil {
		s.logUnrecorded(e.ClusterEvent, err)
	}
}

// logUnrecorded logs an event that will be missing from the journal.
func (s *Service) logUnrecorded(e *fsm.ClusterEvent, err error) {
	s.cfg.Logger.Warn("cannot record an event in the cluster's event "+
		"history", "event", e.What, "node", e.Node, "subject", e.Subject, "user", e.User, "error", err)
}

// maintainJournal records this leader's election, changes in the nodes' health, and a full queue in the journal. It
// checks every journalCheckInterval until ctx is done.
func (l *Leader) maintainJournal(ctx context.Context, w *framework.Writer) {
	mismatches := make(map[string]int) // see nodeEvents
	checksWhileFull := 0               // see queueEvents
	for more := true; more; more = retry.Tick(ctx, journalCheckInterval) {
		v, st := l.svc.state.View(), l.svc.log.Status()
		var full []*fsm.ClusterEvent
		full, checksWhileFull = queueEvents(v, checksWhileFull)
		events := slices.Concat(electionEvents(v, st.NodeID, w.Term), nodeEvents(v, st.Members, mismatches), full)
		for _, e := range events {
			if w.Do(ctx, fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: e}) != nil {
				break // the next check tries again
			}
		}
	}
}

// electionEvents returns the event for this term's election, or nil if the journal already has it. That can be so even
// at the start of a leadership: after a restore, a node can become the leader again in the same term.
func electionEvents(v *fsm.View, leader string, term uint64) []*fsm.ClusterEvent {
	var last *fsm.ClusterEvent
	v.Journal(func(e *fsm.ClusterEvent) bool {
		if e.What == fsmpb.JournalLeaderElected {
			last = e
		}
		return last == nil
	})
	message := fmt.Sprint("term ", term)
	switch {
	case last == nil:
	case last.Node != leader:
		message += ", after " + last.Node
	case isElectionOf(last, term):
		return nil
	}
	return []*fsm.ClusterEvent{{What: fsmpb.JournalLeaderElected, Node: leader, Message: message}}
}

// isElectionOf reports whether e records the election in the given term. It reads the message, because stored
// events have no field for the term.
func isElectionOf(e *fsm.ClusterEvent, term uint64) bool {
	return strings.HasPrefix(e.Message+",", fmt.Sprintf("term %d,", term))
}

// nodeEvents returns an event for each node whose health has differed from the journal's record for steadyChecks
// checks. Comparing with the journal lets a new leader continue where the last one stopped. mismatches counts, by node
// id, the consecutive checks that found a difference, and is updated.
func nodeEvents(v *fsm.View, members []raftstore.Member, mismatches map[string]int) (events []*fsm.ClusterEvent) {
	for _, m := range members {
		if m.Healthy != recordedAsDown(v, m.ID) { // the journal agrees
			mismatches[m.ID] = 0
			continue
		}
		mismatches[m.ID]++
		if mismatches[m.ID] < steadyChecks {
			continue
		}
		e := &fsm.ClusterEvent{What: fsmpb.JournalNodeHealthy, Node: m.ID}
		if !m.Healthy {
			e.What, e.Message = fsmpb.JournalNodeUnhealthy, cmp.Or(m.Problem, "no response")
		}
		events = append(events, e)
	}
	return events
}

// queueEvents returns an event once the queue has been full for steadyChecks checks, and again every fullQueueChecks
// checks, so that the journal shows how long it stayed full. earlier is the number of consecutive checks before this one
// that found the queue full, and checks is that number after this one.
func queueEvents(v *fsm.View, earlier int) (_ []*fsm.ClusterEvent, checks int) {
	message := query.ExplainQueueFull(v)
	if message == "" {
		return nil, 0
	}
	checks = earlier + 1
	if checks%fullQueueChecks != steadyChecks {
		return nil, checks
	}
	return []*fsm.ClusterEvent{{What: fsmpb.JournalQueueFull, Message: message}}, checks
}

// recordedAsDown reports whether the journal's latest event about a node's health or start says that it is unhealthy.
func recordedAsDown(v *fsm.View, id string) (down bool) {
	v.Journal(func(e *fsm.ClusterEvent) bool {
		if e.Node != id {
			return true
		}
		down = e.What == fsmpb.JournalNodeUnhealthy
		return !down && e.What != fsmpb.JournalNodeHealthy && e.What != fsmpb.JournalNodeStarted
	})
	return down
}
