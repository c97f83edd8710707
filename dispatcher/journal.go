package dispatcher

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// maxQueuedEvents limits the events that wait for a leader.
	maxQueuedEvents = 64
	// journalCheckInterval is how often the leader compares the nodes' health with the journal. A difference is recorded
	// only after steadyChecks consecutive checks, so that a node that flaps or starts a little late does not
	// flood the journal.
	journalCheckInterval = time.Second
	steadyChecks         = 3
	// fullQueueChecks is the number of checks between repeated reports of a full queue.
	fullQueueChecks = 60
)

// event is an event for the journal, and when it happened.
type event struct {
	*fsm.ClusterEvent
	stamp fsm.Stamp
}

// Record adds an event to the journal as soon as the log allows. It never blocks. If there is no
// leader for Config.SubmitWait, or if too many events wait, the event is only logged on this node.
func (s *Service) Record(e *fsm.ClusterEvent) {
	select {
	case s.events <- event{e, s.stamp("", "")}:
	default:
		s.missing(e, fmt.Errorf("%d others are waiting", maxQueuedEvents))
	}
}

// WriteEvents writes the events given to Record until ctx ends.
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

func (s *Service) writeEvent(ctx context.Context, e event) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	err := s.fresh(ctx, Linearizable) // a node that has just started may not know yet what all members support
	if err == nil && s.hasJournal() {
		_, err = s.write(ctx, fsm.NumberRecordEvent, e.stamp, &fsmpb.RecordEvent{Event: e.ClusterEvent})
	}
	if err != nil {
		s.missing(e.ClusterEvent, err)
	}
}

func (s *Service) missing(e *fsm.ClusterEvent, why error) {
	s.cfg.Logger.Warn("cannot record an event in the cluster's event "+
		"history", "event", e.What, "node", e.Node, "subject", e.Subject, "user", e.User, "error", why)
}

// hasJournal reports whether all members support the RecordEvent command.
func (s *Service) hasJournal() bool {
	return s.log.Status().MinVersion >= fsm.NumberRecordEvent.Since()
}

// keepJournal records leader elections, changes in node health, and a full queue in the journal.
func (l *Leader) keepJournal(ctx context.Context, w *framework.Writer) {
	differ, full := make(map[string]int), 0
	for more := true; more; more = retry.Sleep(ctx, journalCheckInterval) {
		if !l.svc.hasJournal() {
			continue
		}
		v, st := l.svc.state.View(), l.svc.log.Status()
		for _, e := range slices.Concat(election(v, st.NodeID, w.Term), nodeEvents(v, st.Members, differ), queueEvents(v, &full)) {
			if w.Do(ctx, fsm.NumberRecordEvent, &fsmpb.RecordEvent{Event: e}) != nil {
				break // the next check tries again
			}
		}
	}
}

// election returns the event for this term's election, unless the journal already has it. After a restore from
// an archive, a node can become the leader again in the same term.
func election(v *fsm.View, leader string, term uint64) []*fsm.ClusterEvent {
	var last *fsm.ClusterEvent
	v.Journal(func(e *fsm.ClusterEvent) bool {
		if e.What == fsm.JournalLeaderElected {
			last = e
		}
		return last == nil
	})
	message := fmt.Sprint("term ", term)
	switch {
	case last == nil:
	case last.Node != leader:
		message += ", after " + last.Node
	case last.Message == message || strings.HasPrefix(last.Message, message+","):
		return nil
	}
	return []*fsm.ClusterEvent{{What: fsm.JournalLeaderElected, Node: leader, Message: message}}
}

// nodeEvents returns an event for each node whose health differs from the journal's record. Comparing with the
// journal lets a new leader continue where the last one stopped. differ counts, per node, the consecutive checks
// that found a difference.
func nodeEvents(v *fsm.View, members []raftstore.Member, differ map[string]int) (events []*fsm.ClusterEvent) {
	for _, m := range members {
		if m.Healthy != recordedAsDown(v, m.ID) {
			differ[m.ID] = 0
			continue
		}
		if differ[m.ID]++; differ[m.ID] < steadyChecks {
			continue
		}
		e := &fsm.ClusterEvent{What: fsm.JournalNodeHealthy, Node: m.ID}
		if !m.Healthy {
			e.What, e.Message = fsm.JournalNodeUnhealthy, cmp.Or(m.Problem, "no response")
		}
		events = append(events, e)
	}
	return events
}

// queueEvents reports a full queue periodically, so that the journal entry shows how long it stayed full. checks
// counts the consecutive checks that found it full.
func queueEvents(v *fsm.View, checks *int) []*fsm.ClusterEvent {
	why := query.QueueFull(v)
	if why == "" {
		*checks = 0
		return nil
	}
	if *checks++; *checks%fullQueueChecks != steadyChecks {
		return nil
	}
	return []*fsm.ClusterEvent{{What: fsm.JournalQueueFull, Message: why}}
}

// recordedAsDown reports whether a node is down according to the journal.
func recordedAsDown(v *fsm.View, id string) (down bool) {
	v.Journal(func(e *fsm.ClusterEvent) bool {
		if e.Node != id {
			return true
		}
		down = e.What == fsm.JournalNodeUnhealthy
		return !down && e.What != fsm.JournalNodeHealthy && e.What != fsm.JournalNodeStarted
	})
	return down
}

// lostAgents collects the agents lost in one step, so that one pass over the active drivers serves them all.
type lostAgents struct {
	view  *fsm.View // from before the statuses of that step
	ids   []string
	names map[string]string // by id
}

func (l *lostAgents) add(s *Service, id, host string) {
	if l.view == nil {
		l.view, l.names = s.state.View(), make(map[string]string)
	}
	if l.names[id] == "" {
		l.ids, l.names[id] = append(l.ids, id), cmp.Or(host, id)
	}
}

// record writes the agents that ran drivers to the journal. In some clouds, the others come and go all day.
func (l *lostAgents) record(s *Service) {
	if l.view == nil {
		return
	}
	busy := make(map[string]bool)
	l.view.Active(func(d *fsm.Driver) bool {
		if a := d.Current(); a != nil && l.names[a.AgentID] != "" {
			busy[a.AgentID] = true
		}
		return len(busy) < len(l.ids)
	})
	for _, id := range l.ids {
		if busy[id] {
			s.Record(&fsm.ClusterEvent{What: fsm.JournalAgentLost, Subject: l.names[id]})
		}
	}
	*l = lostAgents{}
}
