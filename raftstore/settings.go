package raftstore

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// settingsOf returns the settings of a node that should be equal on all.
func settingsOf(c Config) []wire.Setting {
	all := map[string]string{
		"KeyRetention": c.KeyRetention.String(), "MaxKeys": fmt.Sprint(c.MaxKeys),
		"MaxCommandBytes": fmt.Sprint(c.MaxCommandBytes), "MachineName": c.MachineName, "VerifyMarshaled": fmt.Sprint(c.VerifyMarshaled),
	}
	maps.Copy(all, c.Settings)
	return hashSettings("", all)
}

// hashSettings keeps the values from leaving this node, because any of them may be secret.
func hashSettings(duty string, settings map[string]string) (out []wire.Setting) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		sum := sha256.Sum256([]byte(name + "=" + settings[name]))
		out = append(out, wire.Setting{Duty: duty, Name: name, Hash: binary.BigEndian.Uint32(sum[:])})
	}
	return out
}

// describeFitness returns what this node tells the members that poll it.
func (fc *fitnessChecker) describeFitness() *wire.Fitness {
	duties := fc.duties.current()
	return &wire.Fitness{
		AppliedTerm: fc.applier.appliedTerm.get(), Applied: fc.applier.applied.get(), Offset: fc.applier.metadata.Load().Offset().Add,
		Committed: fc.node.Raft.CommitIndex(), Duties: duties.names, Settings: slices.Concat(fc.settings, duties.settings),
		Notes: fc.notes.all(), Check: fc.describeCheck(), Converted: fc.converter.conversion.done.Load(),
	}
}

// comparedSettings holds until this node's duties change, or a member reports again.
type comparedSettings struct {
	duties  *heldDuties
	reports map[string]*wire.Fitness // of the other members
	odd     map[string]string        // the names of the settings, by member
}

// warnOfSettings adds a warning to each member with a setting that most of those who report theirs don't share.
func (rp *reporter) warnOfSettings(members []Member) {
	duties, reports := rp.duties.current(), make(map[string]*wire.Fitness)
	for _, m := range members {
		if st, _ := rp.liveness.Member(m.ID); st.Up && st.Eligibility != nil {
			reports[m.ID] = st.Eligibility
		}
	}
	c := rp.compared.Load()
	if c == nil || c.duties != duties || !maps.Equal(c.reports, reports) {
		c = &comparedSettings{duties: duties, reports: maps.Clone(reports), odd: make(map[string]string)}
		reports[rp.cfg.NodeID] = rp.checker.describeFitness()
		for id, report := range reports {
			c.odd[id] = strings.Join(oddSettings(report, reports), ", ")
		}
		rp.compared.Store(c)
	}
	for i, m := range members {
		if names := c.odd[m.ID]; names != "" {
			members[i].warn("it differs from other nodes in settings that should be equal: " + names)
		}
	}
}

// oddSettings returns the settings in which own differs from at least half of all. Those of a duty are only compared
// among the nodes that have it.
func oddSettings(own *wire.Fitness, all map[string]*wire.Fitness) (names []string) {
	has := func(f *wire.Fitness, duty string) bool { return duty == "" || slices.Contains(f.Duties, duty) }
	dissent := make(map[wire.Setting]int)
	for _, other := range all {
		for _, key := range differingSettings(own.Settings, other.Settings) {
			if has(own, key.Duty) && has(other, key.Duty) {
				dissent[key]++
			}
		}
	}
	for key, against := range dissent {
		compared := 0
		for _, f := range all {
			if has(f, key.Duty) {
				compared++
			}
		}
		if 2*against >= compared {
			names = append(names, strings.TrimSuffix(key.Name+" of "+key.Duty, " of "))
		}
	}
	slices.Sort(names)
	return names
}

// differingSettings returns, without their hashes, the settings that a and b don't have in common.
func differingSettings(a, b []wire.Setting) []wire.Setting {
	if slices.Equal(a, b) {
		return nil
	}
	count, keys := make(map[wire.Setting]int), make(map[wire.Setting]bool)
	for _, s := range slices.Concat(a, b) {
		count[s]++
	}
	for s, n := range count {
		if n == 1 {
			keys[wire.Setting{Duty: s.Duty, Name: s.Name}] = true
		}
	}
	return slices.Collect(maps.Keys(keys))
}
