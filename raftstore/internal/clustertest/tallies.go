package clustertest

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// This file has small programs for raftstore.Replicate, and helpers for the tests that run them.

// Line is a command with a number and optional text.
type Line struct {
	Number int
	Text   string `json:",omitempty"`
}

// AddToSum is the apply function of the smallest program, whose state is the sum of its commands.
func AddToSum(sum *int, n int) (int, error) {
	*sum += n
	return *sum, nil
}

// tallies is the state of a program that counts names. It uses timers, topics and a cache.
type tallies struct {
	Counts map[string]int
	Order  []string // the names in the order in which they were counted
	Timers raftstore.Timers[Bump]
	Total  *int `json:"-"` // a cache of len(Order), which init rebuilds
}

// Bump is the command of tallies. By default, it counts Name.
type Bump struct {
	raftstore.Timed
	Name   string
	In     time.Duration // if not zero, set a timer that counts Name after this long
	Cancel bool          // cancel the timer for Name
}

// WatchTopics makes each name a topic.
func (b Bump) WatchTopics() []string { return []string{b.Name} }

var errNoName = errors.New("a name is required")

// init is the program's Config.Setup.
func (s *tallies) init() {
	if s.Counts == nil {
		s.Counts = make(map[string]int)
	}
	s.Total = new(len(s.Order))
}

// apply executes b, and returns how many names have been counted in all.
func (s *tallies) apply(b Bump) (int, error) {
	switch {
	case b.In != 0:
		s.Timers.Set(b.Name, b.Now.Add(b.In), Bump{Name: b.Name})
	case b.Cancel:
		s.Timers.Cancel(b.Name)
	case b.Name == "":
		return 0, errNoName
	default:
		s.Counts[b.Name]++
		s.Order = append(s.Order, b.Name)
		*s.Total++
	}
	return *s.Total, nil
}

// tallyNode is the Replicated that runs tallies on one node.
type tallyNode = raftstore.Replicated[tallies, Bump, int]

// TallyCluster starts three nodes that run tallies. The functions in tune adjust each node's configuration.
func TallyCluster(t *testing.T, tune ...func(*raftstore.Config)) *storetest.Cluster[*tallyNode] {
	t.Helper()
	return storetest.Replicate(t, (*tallies).apply, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.BackgroundSnapshots = true
		cfg.Setup = raftstore.SetupWith((*tallies).init)
		for _, f := range tune {
			f(cfg)
		}
	}})
}

// WantOrder fails the test unless n has counted exactly these names, in this order.
func WantOrder(t *testing.T, n *tallyNode, want ...string) {
	t.Helper()
	var got []string
	if err := n.Read(t.Context(), func(s *tallies) { got = slices.Clone(s.Order) }); err != nil || !slices.Equal(got, want) {
		t.Fatalf("executed %q with the error %v, want %q", got, err, want)
	}
}

// Unchecked starts a cluster without the checks by which storetest fails a faulty program, so that a test can see how
// the library itself reacts. All nodes log to the returned buffer.
func Unchecked[S, C, R any](
	t *testing.T, apply func(*S, C) (R, error), nodes int, tune func(*raftstore.Config),
) (*storetest.Cluster[*raftstore.Replicated[S, C, R]], *testutil.LogBuffer) {
	t.Helper()
	log := &testutil.LogBuffer{}
	return storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*raftstore.Replicated[S, C, R]], err error) {
		cfg.Hooks, cfg.Logger = raftstore.Hooks{}, slog.New(slog.NewTextHandler(log, nil))
		if p.Inside, err = raftstore.Replicate(ctx, cfg, apply); err == nil {
			p.Store = p.Inside.Store
		}
		return p, err
	}, storetest.Options{Nodes: nodes, Tune: tune}), log
}

// The result types of several releases of one program.
type (
	balanceV1 struct{ Balance int64 }
	balanceV2 struct{ Cents int64 }
	withFee   struct {
		Balance, Fee int64
		Note         string `json:",omitempty"`
	}
)

// AddV1 is the apply function of the first of these releases.
//
//nolint:revive // its callers only pass it on
func AddV1(sum *int64, n int64) (balanceV1, error) { *sum += n; return balanceV1{*sum}, nil }

// Do executes command through n and returns its result. It fails the test on an error.
func Do[S, C, R any](t *testing.T, n *raftstore.Replicated[S, C, R], command C) R {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), storetest.Patience)
	defer cancel()
	result, err := n.Do(ctx, command)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// OneNode holds the options for a test that needs no second node.
var OneNode = storetest.Options{Nodes: 1}

// within returns a context that ends after d, or with the test.
func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// TallyMember is a node of a TallyCluster.
type TallyMember = storetest.Node[*tallyNode]

// LANTimers configures a node with the default timers of raftstore.
func LANTimers(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }

// BumpTimes executes the given number of commands through n, which may be 0. It then reads, and returns the index from
// which a watcher would continue.
func BumpTimes(t *testing.T, n *TallyMember, times int) uint64 {
	t.Helper()
	for range times {
		Do(t, n.Inside(), Bump{Name: "a"})
	}
	index, err := n.Inside().ReadWithIndex(within(t, time.Minute), func(*tallies) {})
	assert.ErrorIs(t, "the read", err, nil)
	return index
}

// RecoverTallies recovers the stopped nodes in survivors as the only members of their cluster.
func RecoverTallies(t *testing.T, survivors ...*TallyMember) {
	t.Helper()
	var peers []raftstore.Peer
	for _, n := range survivors {
		peers = append(peers, raftstore.Peer{ID: n.ID, Addr: n.Addr})
	}
	for _, n := range survivors {
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", raftstore.MachineFor(n.Config(), (*tallies).apply), peers), nil)
	}
}

// EachMember calls f for each of the nodes.
func EachMember(nodes []*TallyMember, f func(*TallyMember)) {
	for _, n := range nodes {
		f(n)
	}
}

// firstChange returns the first change or error that a watch on n yields after the index after.
func firstChange(t *testing.T, n *TallyMember, after uint64) (change raftstore.Change[Bump, int], err error) {
	t.Helper()
	for change, err = range n.Inside().Watch(within(t, time.Minute), after) {
		break
	}
	return change, err
}

// WantFreshIndexes checks the external indexes after a restore or a recovery. It executes one command, and checks that
// all nodes report the same index for it, and refuse to watch from the old indexes in refused. It returns the index of
// that command.
func WantFreshIndexes(t *testing.T, nodes []*TallyMember, refused ...uint64) uint64 {
	t.Helper()
	for _, n := range nodes {
		BumpTimes(t, n, 0)
	}
	from := BumpTimes(t, nodes[0], 0)
	to := BumpTimes(t, nodes[0], 1)
	for _, n := range nodes {
		// Indexes must stay far below 2^53, up to which a float64 holds every integer.
		if change, err := firstChange(t, n, from); err != nil || change.Index != to || to >= 1<<45 {
			t.Fatalf("after index %d, %s yields %d, %v; want %d, and far less than 2^53", from, n.ID, change.Index, err, to)
		}
		read, err := n.Store().Linearize(t.Context())
		st := n.Store().Status()
		if got := [...]uint64{read, n.Store().AppliedIndex(), st.Applied, st.Commit, st.LastIndex}; got != [...]uint64{to, to, to, to, to} {
			t.Errorf("%s reports the indexes %d, %v; want %d", n.ID, got, err, to)
		}
		for _, index := range refused {
			if change, err := firstChange(t, n, index); !errors.Is(err, raftstore.ErrTooFarBehind) {
				t.Errorf("%s continues after the old index %d with %d, %v", n.ID, index, change.Index, err)
			}
		}
	}
	return to
}
