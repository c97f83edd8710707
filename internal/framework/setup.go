package framework

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// ErrOtherMesos means that a node must not subscribe, because the cluster's tasks may be running on another Mesos.
var ErrOtherMesos = errors.New("its master is not that of the cluster")

// setup is what a node tells the others about its connection to Mesos. It has no secrets.
type setup struct {
	Master string `json:"master"`
	// Leaders are the latest leading masters that the node has found there, by the names that they give themselves.
	// A Mesos has no id that outlasts an election, and the nodes notice an election at different times.
	Leaders []string `json:"leaders,omitempty"`
	// Current means that the latest probe has found one of the Leaders.
	Current bool `json:"current,omitempty"`

	Principal string   `json:"principal,omitempty"`
	User      string   `json:"user,omitempty"`
	Roles     []string `json:"roles,omitempty"`
}

// leadersKept limits setup.Leaders.
const leadersKept = 5

// found returns s with the result of a probe. leader is empty if it found none.
func (s setup) found(leader string) setup {
	leader = strings.ToLower(leader)
	s.Current = leader != ""
	if s.Current && !slices.Contains(s.Leaders, leader) {
		s.Leaders = append([]string{leader}, s.Leaders[:min(len(s.Leaders), leadersKept-1)]...)
	}
	return s
}

// addresses returns all that are known to lead to the node's Mesos.
func (s setup) addresses() []string {
	all := slices.Clone(s.Leaders)
	m, _ := mesosutil.ParseMaster(s.Master) // an invalid one has no hosts
	for _, host := range m.Hosts {
		all = append(all, strings.ToLower(host)+m.Path)
	}
	return all
}

// sameMesos reports whether two nodes are known to use the same Mesos.
func (s setup) sameMesos(t setup) bool {
	return !s.otherMesos(t) && overlap(s.addresses(), t.addresses())
}

// otherMesos reports whether they are known not to. While one of them cannot reach its master, neither may be known.
func (s setup) otherMesos(t setup) bool {
	return s.Current && t.Current && !overlap(s.Leaders, t.Leaders)
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// subscribesLike reports whether Mesos would treat the subscriptions of two authenticated nodes alike.
func (s setup) subscribesLike(t setup) bool {
	return s.Principal == t.Principal && s.User == t.User && slices.Equal(s.Roles, t.Roles)
}

func (s setup) String() string {
	if s.Current && !strings.Contains(s.Master, s.Leaders[0]) {
		return fmt.Sprintf("%s (with the master %s)", s.Master, s.Leaders[0])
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

// backed reports whether a majority uses this node's Mesos.
func (v setups) backed() bool { return 1+v.count(v.own.sameMesos) > v.voters/2 }

// outvoted reports whether a majority uses one Mesos that is known to be another.
func (v setups) outvoted() bool {
	return !v.backed() && v.count(func(s setup) bool { return v.own.otherMesos(s) && v.count(s.sameMesos) > v.voters/2 }) > 0
}

// verdict returns nil if this node may subscribe. The majority decides. Without one, the framework stays at last, the
// master of its latest subscription.
func (v setups) verdict(last setup) error {
	var allowed bool
	switch {
	case v.backed():
		allowed = true
	case v.outvoted(), v.own.otherMesos(last):
	case last.Master == "": // nothing runs yet, so a node that finds no Mesos holds up no other, unless it has a majority
		allowed = v.count(func(s setup) bool { return v.own.otherMesos(s) || v.count(s.sameMesos) > v.voters/2 }) == 0
	default: // if that master is gone, any dissent counts
		allowed = v.own.sameMesos(last) || v.count(v.own.sameMesos) == len(v.others)
	}
	if allowed {
		return nil
	}
	var dissent []string
	for _, id := range slices.Sorted(maps.Keys(v.others)) {
		if s := v.others[id]; !v.own.sameMesos(s) {
			dissent = append(dissent, fmt.Sprintf("%s uses %s", id, s))
		}
	}
	if len(dissent) == 0 {
		dissent = []string{"the framework is at " + last.Master}
	}
	return fmt.Errorf("%w: it uses the Mesos at %s, but %s; give all nodes the same master",
		ErrOtherMesos, v.own, strings.Join(dissent, " and "))
}
