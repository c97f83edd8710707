package clustertest

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Line is a numbered command.
type Line struct {
	Number int
	Text   string `json:",omitempty"`
}

// AddToSum is the smallest program: its state is the sum of its commands.
func AddToSum(sum *int, n int) (int, error) {
	*sum += n
	return *sum, nil
}

// tallies is a program that uses timers, topics and a cache.
type tallies struct {
	Counts map[string]int
	Order  []string
	Timers raftstore.Timers[Bump]
	Total  *int `json:"-"`
}

// Bump is the command of tallies. It counts a name.
type Bump struct {
	raftstore.Timed
	Name   string
	In     time.Duration // instead, set a timer
	Cancel bool          // instead, cancel it
}

// WatchTopics makes each name a topic.
func (b Bump) WatchTopics() []string { return []string{b.Name} }

var errNoName = errors.New("a name is required")

func (s *tallies) init() {
	if s.Counts == nil {
		s.Counts = make(map[string]int)
	}
	s.Total = new(len(s.Order))
}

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

type tallyNode = raftstore.Replicated[tallies, Bump, int]

// TallyCluster starts three nodes that run tallies.
func TallyCluster(t *testing.T, tune ...func(*raftstore.Config)) *storetest.Cluster[*tallyNode] {
	t.Helper()
	return storetest.Replicate(t, (*tallies).apply, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Version, cfg.BackgroundSnapshots = 2, true
		cfg.Setup = raftstore.SetupWith((*tallies).init)
		for _, f := range tune {
			f(cfg)
		}
	}})
}

// WantOrder checks which names a node has counted, and in which order.
func WantOrder(t *testing.T, n *tallyNode, want ...string) {
	t.Helper()
	var got []string
	if err := n.Read(t.Context(), func(s *tallies) { got = slices.Clone(s.Order) }); err != nil || !slices.Equal(got, want) {
		t.Fatalf("executed %q with the error %v, want %q", got, err, want)
	}
}

// Unchecked starts a cluster that logs to a buffer, without the checks by which storetest fails a faulty program.
func Unchecked[S, C, R any](
	t *testing.T, apply func(*S, C) (R, error), nodes int, tune func(*raftstore.Config),
) (*storetest.Cluster[*raftstore.Replicated[S, C, R]], *logbuffer.Buffer) {
	t.Helper()
	log := &logbuffer.Buffer{}
	return storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*raftstore.Replicated[S, C, R]], err error) {
		cfg.Hooks, cfg.Logger = raftstore.Hooks{}, slog.New(slog.NewTextHandler(log, nil))
		if p.Inside, err = raftstore.Replicate(ctx, cfg, apply); err == nil {
			p.Store = p.Inside.Store
		}
		return p, err
	}, storetest.Options{Nodes: nodes, Tune: tune}), log
}

// The results of several releases of one program.
type (
	balanceV1 struct{ Balance int64 }
	balanceV2 struct{ Cents int64 }
	withFee   struct {
		Balance, Fee int64
		Note         string `json:",omitempty"`
	}
)

// AddV1 is the first of these releases.
//
//nolint:revive // its callers only pass it on
func AddV1(sum *int64, n int64) (balanceV1, error) { *sum += n; return balanceV1{*sum}, nil }

// Do executes a command that must succeed.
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

// OneNode is for tests that need no second node.
var OneNode = storetest.Options{Nodes: 1}

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// TallyMember is a node of a TallyCluster.
type TallyMember = storetest.Node[*tallyNode]

// LANTimers gives a node the default timers.
func LANTimers(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }

// BumpTimes executes commands, and returns the index from which a watcher would continue after them.
func BumpTimes(t *testing.T, n *TallyMember, times int) uint64 {
	t.Helper()
	for range times {
		Do(t, n.Inside(), Bump{Name: "a"})
	}
	index, err := n.Inside().ReadWithIndex(within(t, time.Minute), func(*tallies) {})
	assert.ErrorIs(t, "the read", err, nil)
	return index
}

// RecoverTallies makes stopped nodes the only members of their cluster.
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

func firstChange(t *testing.T, n *TallyMember, after uint64) (change raftstore.Change[Bump, int], err error) {
	t.Helper()
	for change, err = range n.Inside().Watch(within(t, time.Minute), after) {
		break
	}
	return change, err
}

// WantFreshIndexes checks that the nodes refuse some indexes, and agree on their own. It returns the latest of those.
func WantFreshIndexes(t *testing.T, nodes []*TallyMember, refused ...uint64) uint64 {
	t.Helper()
	for _, n := range nodes {
		BumpTimes(t, n, 0)
	}
	from := BumpTimes(t, nodes[0], 0)
	to := BumpTimes(t, nodes[0], 1)
	for _, n := range nodes {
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
