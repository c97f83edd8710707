package framework

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// sightings is what a node has learned from its probes.
type sightings struct {
	leader  string // the latest leading master
	current bool   // the latest probe has found it
	// former is the leader before that, until replacedAt.
	former     string
	replacedAt time.Time
	followed   map[string]string // by master, the latest other one that it has named as the leader

	// mixed is the result of a probe that has found several leaders. If the node has never found a single one, the cause is
	// no election. The result then holds until these masters agree, so an outage of one Mesos does not hide it.
	mixed map[string]string
}

// leadersIn returns the different names in a result of scheduler.Probe.
func leadersIn(found map[string]string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(maps.Values(found))), func(name string) bool { return name == "" })
}

// note records a result of scheduler.Probe.
func (s *sightings) note(found map[string]string) {
	s.current = false
	names := leadersIn(found)
	if len(names) > 1 {
		s.mixed = found
		return
	}
	if s.leader == "" {
		answering := maps.Clone(s.mixed)
		maps.DeleteFunc(answering, func(master, _ string) bool { return found[master] == "" })
		if len(leadersIn(answering)) < len(leadersIn(s.mixed)) {
			return
		}
	}
	s.mixed = nil
	if len(names) == 0 {
		return
	}
	if names[0] != s.leader {
		s.former, s.replacedAt = s.leader, time.Now()
	}
	s.leader, s.current = names[0], true
	if s.followed == nil {
		s.followed = make(map[string]string)
	}
	for master, name := range found {
		if addr := strings.Join(addresses(master), ","); name != "" && name != addr {
			s.followed[addr] = name
		}
	}
}

// mixture returns an ErrOtherMesos if the node's masters belong to different Mesoses.
func (s *sightings) mixture() error {
	if s.mixed == nil {
		return nil
	}
	var entries []string
	for _, master := range slices.Sorted(maps.Keys(s.mixed)) {
		entries = append(entries, master+" leads to "+s.mixed[master])
	}
	return fmt.Errorf("%w: it lists the masters of different Mesoses, since %s; remove the wrong ones, and restart the node",
		ErrOtherMesos, strings.Join(entries, " and "))
}
