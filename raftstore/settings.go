package raftstore

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// Each node tells the other members how its process is set up, so that they can notice differences. It sends notes, which
// the program writes and compares itself, and hashes of the settings that should be equal, which Status compares. Both
// bypass the log: they travel in the peerrpc.Fitness that eligibilityChecker.report returns to the members' polls.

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
		if peer, _ := s.liveness.Member(id); peer.Eligibility != nil {
			out[id] = Note{Text: peer.Eligibility.Notes[topic], Down: !peer.Up}
		} else if id != s.cfg.NodeID {
			out[id] = Note{Down: !peer.Up}
		}
	}
	return out
}

// notes holds this node's notes; see SetNote.
type notes struct {
	mu      sync.Mutex
	byTopic map[string]string
}

// all returns a copy of the notes, by topic.
func (n *notes) all() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.byTopic)
}

// settingsOf returns the hashed settings that should be equal on all nodes: some of raftstore's own, and Config.Settings.
func settingsOf(c Config) []peerrpc.Setting {
	all := map[string]string{
		"KeyRetention": c.KeyRetention.String(), "MaxKeys": fmt.Sprint(c.MaxKeys),
		"MaxCommandBytes": fmt.Sprint(c.MaxCommandBytes), "MachineName": c.MachineName, "VerifyMarshaled": fmt.Sprint(c.VerifyMarshaled),
	}
	maps.Copy(all, c.Settings)
	return hashSettings("", all)
}

// hashSettings returns a short hash of each setting, sorted by name. duty is empty for the node's own settings. The values
// never leave this node, because any of them may be secret.
func hashSettings(duty string, settings map[string]string) (out []peerrpc.Setting) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		sum := sha256.Sum256([]byte(name + "=" + settings[name]))
		out = append(out, peerrpc.Setting{Duty: duty, Name: name, Hash: binary.BigEndian.Uint32(sum[:])})
	}
	return out
}

// comparedSettings caches a comparison of the members' settings. It is valid until this node's duties change, or another
// member sends a new report.
type comparedSettings struct {
	duties   *heldDuties
	reports  map[string]*peerrpc.Fitness // the reports of the other members
	minority map[string]string           // by member, the result of minoritySettings as one text
}

// warnAboutSettings adds a warning to each member whose value of a setting differs from that of at least half of the
// reporting members.
func (rp *reporter) warnAboutSettings(members []Member) {
	duties := rp.duties.current()
	reports := make(map[string]*peerrpc.Fitness)
	for _, m := range members {
		if peer, _ := rp.liveness.Member(m.ID); peer.Up && peer.Eligibility != nil {
			reports[m.ID] = peer.Eligibility
		}
	}
	c := rp.compared.Load()
	if c == nil || c.duties != duties || !maps.Equal(c.reports, reports) {
		c = &comparedSettings{duties: duties, reports: maps.Clone(reports), minority: make(map[string]string)}
		reports[rp.node.ID] = rp.checker.report()
		for id, report := range reports {
			c.minority[id] = strings.Join(minoritySettings(report, reports), ", ")
		}
		rp.compared.Store(c)
	}
	for i, m := range members {
		if names := c.minority[m.ID]; names != "" {
			members[i].warn("it differs from other nodes in settings that should be equal: " + names)
		}
	}
}

// minoritySettings returns the names of the settings in which own differs from at least half of all reports, which include
// own. The settings of a duty are only compared among the nodes that have that duty.
func minoritySettings(own *peerrpc.Fitness, all map[string]*peerrpc.Fitness) (names []string) {
	hasDuty := func(f *peerrpc.Fitness, duty string) bool { return duty == "" || slices.Contains(f.Duties, duty) }
	dissent := make(map[peerrpc.Setting]int)
	for _, other := range all {
		for _, key := range differingSettings(own.Settings, other.Settings) {
			if hasDuty(own, key.Duty) && hasDuty(other, key.Duty) {
				dissent[key]++
			}
		}
	}
	for key, against := range dissent {
		compared := 0
		for _, f := range all {
			if hasDuty(f, key.Duty) {
				compared++
			}
		}
		if 2*against >= compared {
			names = append(names, describeSetting(key))
		}
	}
	slices.Sort(names)
	return names
}

// describeSetting returns "NAME of DUTY", or just the name for a setting that belongs to no duty.
func describeSetting(s peerrpc.Setting) string {
	return strings.TrimSuffix(s.Name+" of "+s.Duty, " of ")
}

// differingSettings returns the settings that only one of a and b has, or that have different hashes in them. The results
// have no Hash.
func differingSettings(a, b []peerrpc.Setting) []peerrpc.Setting {
	if slices.Equal(a, b) {
		return nil
	}
	count := make(map[peerrpc.Setting]int)
	keys := make(map[peerrpc.Setting]bool)
	for _, s := range slices.Concat(a, b) {
		count[s]++
	}
	for s, n := range count {
		if n == 1 {
			keys[peerrpc.Setting{Duty: s.Duty, Name: s.Name}] = true
		}
	}
	return slices.Collect(maps.Keys(keys))
}
