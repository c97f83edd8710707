package raftstore

import (
	"maps"
	"sync"
)

// SetNote tells the other members something about this process, without the log. A node's Config.Able can then compare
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

// Notes returns the latest note on a topic from each other voter, by id, even if that voter is down. It is "" if this
// process has received none. CheckMembers fetches the current ones.
func (s *Store) Notes(topic string) map[string]string {
	out := make(map[string]string)
	for _, srv := range s.node.Voters() {
		id := string(srv.ID)
		if st, _ := s.liveness.Member(id); st.Fitness != nil {
			out[id] = st.Fitness.Notes[topic]
		} else if id != s.cfg.NodeID {
			out[id] = ""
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
