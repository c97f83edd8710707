package dispatcher

import (
	"cmp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// lostAgents collects the agents that Mesos reports as lost in one step of the engine's session, so that one pass over
// the active drivers serves them all. The zero value is empty.
type lostAgents struct {
	view  *fsm.View         // from before that step's statuses, which end the agents' drivers; nil if empty
	ids   []string          // in the order of the reports
	names map[string]string // by id: the host, or the id if the host is unknown
}

// add records the loss of an agent. host may be empty.
func (l *lostAgents) add(s *Service, id, host string) {
	if l.view == nil {
		l.view = s.state.View()
		l.names = make(map[string]string)
	}
	if l.names[id] == "" {
		l.ids = append(l.ids, id)
		l.names[id] = cmp.Or(host, id)
	}
}

// flush writes the lost agents that ran drivers to the journal, and empties l. It leaves out the other agents, because
// in some clouds they come and go all day.
func (l *lostAgents) flush(s *Service) {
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
			s.Record(&fsm.ClusterEvent{What: fsmpb.JournalAgentLost, Subject: l.names[id]})
		}
	}
	*l = lostAgents{}
}
