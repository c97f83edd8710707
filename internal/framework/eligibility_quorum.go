package framework

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// ErrOtherMesos means that a node must not subscribe, because the cluster's tasks may be running on another Mesos.
var ErrOtherMesos = frameworklist.ErrOtherMesos

// setup is what a node tells the others about its connection to Mesos. It has no secrets.
type setup struct {
	Master string `json:"master"`
	// Leader is the latest leading master that the node has found there, by the name that it gives itself.
	// A Mesos has no id that outlasts an election.
	Leader string `json:"leader,omitempty"`
	// Current means that the latest probe has found it.
	Current bool `json:"current,omitempty"`
	// Mixed means that the entries of Master lead to different Mesoses. The node then has no say, and no Leader.
	Mixed bool `json:"mixed,omitempty"`
	down  bool

	Principal string   `json:"principal,omitempty"`
	User      string   `json:"user,omitempty"`
	Roles     []string `json:"roles,omitempty"`
}

// addresses returns the entries of a master's URL.
func addresses(master string) (all []string) {
	m, _ := mesosutil.ParseMaster(master) // an invalid one has no hosts
	for _, host := range m.Hosts {
		all = append(all, strings.ToLower(host)+m.Path)
	}
	return all
}

// candidate is a leading master at which the framework could run.
type candidate struct {
	name     string   // the host:port that it calls its own; empty if unknown
	via      []string // the addresses that have led to it
	followed string   // the master to which it redirected before it was elected, if this node saw that
}

func (s setup) candidate() candidate { return candidate{name: s.Leader, via: addresses(s.Master)} }

// backs reports whether c is known to belong to the node's Mesos.
func (s setup) backs(c candidate) bool {
	if s.Current && c.name != "" {
		return s.Leader == c.name
	}
	known := addresses(s.Master)
	if s.Leader != "" {
		known = append(known, s.Leader)
	}
	same := []string{c.name, c.followed}
	for _, addr := range c.via {
		// A DNS name can mean another host on each node, so it only counts if there are no masters to compare.
		if _, err := netip.ParseAddrPort(addr); err == nil || s.Leader == "" || c.name == "" {
			same = append(same, addr)
		}
	}
	return !s.Mixed && overlap(known, same)
}

// opposes reports whether the node has found a master, and c is not known to belong to the same Mesos.
func (s setup) opposes(c candidate) bool { return s.Leader != "" && c.name != "" && !s.backs(c) }

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// subscribesLike reports whether Mesos would treat the subscriptions of two authenticated nodes alike.
func (s setup) subscribesLike(t setup) bool {
	return s.Principal == t.Principal && s.User == t.User && slices.Equal(s.Roles, t.Roles)
}

func (s setup) String() string {
	if s.Leader != "" && !slices.Equal(addresses(s.Master), []string{s.Leader}) {
		return fmt.Sprintf("%s (with the master %s)", s.Master, s.Leader)
	}
	return s.Master
}

// setups is one node's view of all voters.
type setups struct {
	own    setup
	others map[string]setup // by id; without those of an earlier release, or that this process has not heard from
	voters int
}

func (v setups) count(match func(setup) bool) (n int) {
	for _, s := range v.others {
		if match(s) {
			n++
		}
	}
	return n
}

// backed reports whether a majority uses the Mesos of c, which this node has found.
func (v setups) backed(c candidate) bool {
	votes := v.count(func(s setup) bool { return s.backs(c) })
	if !v.own.Mixed {
		votes++
	}
	return votes > v.voters/2
}

// confirmed reports whether a majority that includes this node has found c itself.
func (v setups) confirmed(c candidate) bool {
	found := func(s setup) bool { return c.name != "" && s.Leader == c.name }
	return found(v.own) && 1+v.count(found) > v.voters/2
}

// hasMajority reports whether the other nodes that use the Mesos of s are a majority.
func (v setups) hasMajority(s setup) bool {
	return v.count(func(t setup) bool { return t.backs(s.candidate()) }) > v.voters/2
}

// outvoted reports whether a majority has found another Mesos than that of c.
func (v setups) outvoted(c candidate) bool {
	return !v.backed(c) && v.count(func(s setup) bool { return s.opposes(c) && v.hasMajority(s) }) > 0
}

// stays reports whether c leads the Mesos of last, and no node finds another master at that address.
func (v setups) stays(c, last candidate) bool {
	if slices.Contains(last.via, c.name) {
		return true
	}
	disputes := func(s setup) bool { return !s.down && s.opposes(c) && overlap(addresses(s.Master), last.via) }
	return (overlap(c.via, last.via) || (c.name != "" && c.name == last.name)) && v.count(disputes) == 0
}

// allows reports whether this node may subscribe at c. The majority decides. Without one, the framework stays at last,
// the master of its latest subscription.
func (v setups) allows(c, last candidate) bool {
	switch {
	case v.backed(c):
		return true
	case v.outvoted(c):
		return false
	case len(last.via) == 0: // nothing runs yet, so a node that finds no Mesos holds up no other, unless it has a majority
		return v.count(func(s setup) bool { return (s.Current && s.opposes(c)) || v.hasMajority(s) }) == 0
	case v.stays(c, last):
		return true
	case v.own.Mixed, last.name != "" && c.name != "":
		return false
	}
	// That master is gone, so any dissent counts. But a node that is down cannot have seen the election.
	return v.count(func(s setup) bool { return s.backs(c) || (s.down && s.Master == v.own.Master) }) == len(v.others)
}

// objection explains why this node may not subscribe at c.
func (v setups) objection(c, last candidate) error {
	var dissent []string
	for _, id := range slices.Sorted(maps.Keys(v.others)) {
		if s := v.others[id]; !s.backs(c) {
			dissent = append(dissent, fmt.Sprintf("%s uses %s", id, s))
		}
	}
	if len(dissent) == 0 {
		dissent = []string{"the framework is at " + strings.Join(last.via, ",")}
	}
	return fmt.Errorf("%w: it uses the Mesos at %s, but %s; give all nodes the same master, and let them reach it",
		ErrOtherMesos, setup{Master: v.own.Master, Leader: c.name}, strings.Join(dissent, " and "))
}
