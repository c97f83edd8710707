package raftstore

import (
	"maps"
	"sync"
)

// SetNote tells the other members something about this process, without the log. A node's Config.Fit can then compare
// its setup with theirs. Notes are sent every second, so keep them short. An empty note deletes the topic.
func (s *Store) SetNote(topic, note string) {
	s.notes.mu.Lock()
	defer s.notes.mu.Unlock()
	if s.notes.byTopic == nil {
		s.notes.byTopic = make(map[string]string)
	}
	s.notes.byTopic[topic] = note
	if note == "" {
		delete(s.notes.byTopic, topic)
	}
}

// Note is what another member has passed to SetNote.
type Note struct {
	Text string // empty if this process has received none
	Down bool   // the member does not respond, so Text may be outdated
}

// Notes returns the latest note on a topic from each other voter, by id. CheckMembers fetches the current ones.
func (s *Store) Notes(topic string) map[string]Note {
	out := make(map[string]Note)
	for _, srv := range s.node.Voters() {
		id := string(srv.ID)
		if st, _ := s.liveness.Member(id); st.Eligibility != nil {
			out[id] = Note{Text: st.Eligibility.Notes[topic], Down: !st.Up}
		} else if id != s.cfg.NodeID {
			out[id] = Note{Down: !st.Up}
		}
	}
	return out
}

// notes holds what was passed to SetNote.
type notes struct {
	mu      sync.Mutex
	byTopic map[string]string
}

func (n *notes) all() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.byTopic)
}
