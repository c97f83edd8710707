package ordered_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type (
	ticket struct{ Rank int }
	desk   struct{ Tickets ordered.Map[int, *ticket] }
	office struct {
		Desks  ordered.Map[name, *desk]
		Newest *ticket // shares its memory with a ticket at a desk
	}
	request struct {
		Op       string
		ID, Rank int
	}
)

var (
	rankings atomic.Int64
	byRank   = ordered.NewIndex(func(_ int, t *ticket) (int, bool) {
		rankings.Add(1)
		return t.Rank, t.Rank > 0
	})
)

func (o *office) tickets() ordered.Map[int, *ticket] {
	if d, ok := o.Desks.Get("front"); ok {
		return d.Tickets
	}
	return ordered.Map[int, *ticket]{}
}

// serve returns the waiting tickets in their order.
func (o *office) serve(r request) ([]int, error) {
	tickets := o.tickets()
	switch r.Op {
	case "add":
		o.Newest = &ticket{r.Rank}
		tickets.Set(r.ID, o.Newest)
	case "call":
		for id, t := range byRank.Of(tickets).AtMost(r.Rank).All() {
			t.Rank--
			tickets.Set(id, t)
			tickets.Delete(id + 1)
		}
	case "change without Set":
		t, _ := tickets.Get(r.ID)
		t.Rank = r.Rank
		return nil, nil
	case "change the newest without Set":
		o.Newest.Rank = r.Rank
		return nil, nil
	}
	o.Desks.Set("front", &desk{tickets})
	return keysOf(byRank.Of(tickets)), nil
}

func oneNode(dir string) raftstore.Config {
	return raftstore.Config{
		NodeID: "n1", DataDir: dir, Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
		Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler),
	}
}

func openOffice(t *testing.T, dir string) *raftstore.Replicated[office, request, []int] {
	node := assert.Must(raftstore.Replicate(t.Context(), oneNode(dir), (*office).serve))
	t.Cleanup(node.Crash)
	return node
}

func TestALoadBuildsTheIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		node := openOffice(t, dir)
		for id := range 50 {
			assert.Must(node.Do(t.Context(), request{"add", id, 50 - id}))
		}
		var backup bytes.Buffer
		assert.NoError(t, node.SaveSnapshot(t.Context(), &backup))
		checkFirst := func(when string) {
			assert.NoError(t, node.Read(t.Context(), func(o *office) {
				before := rankings.Load()
				id, _, _ := byRank.Of(o.tickets()).First()
				assert.Equal(t, "the first ticket after "+when, id, 49)
				assert.Equal(t, "the tickets that the first query has looked at after "+when, rankings.Load()-before, 1)
			}))
		}
		node.Crash()
		node = openOffice(t, dir)
		checkFirst("a restart")
		assert.Must(node.Do(t.Context(), request{"add", 49, 0}))
		assert.NoError(t, node.RestoreSnapshot(t.Context(), &backup))
		checkFirst("a restore")
	})
}

func TestAnIndexIsBuiltFromTheCompletedState(t *testing.T) {
	type older struct{ Ranks map[int]int }
	type newer struct{ Tickets ordered.Map[int, *ticket] }
	synctest.Test(t, func(t *testing.T) {
		cfg := oneNode(t.TempDir())
		old := assert.Must(raftstore.Replicate(t.Context(), cfg, func(o *older, id int) (int, error) {
			o.Ranks = map[int]int{id: 5}
			return 0, nil
		}))
		assert.Must(old.Do(t.Context(), 7))
		assert.NoError(t, old.SaveSnapshot(t.Context(), io.Discard))
		old.Crash()

		cfg.Version = 1
		cfg.Conversions = []raftstore.Conversion{raftstore.Convert(func(o older) (n newer) {
			for id, rank := range o.Ranks {
				late := new(ticket)
				n.Tickets.Set(id, late)
				late.Rank = rank
			}
			return n
		})}
		node := assert.Must(raftstore.Replicate(t.Context(), cfg, func(*newer, int) (int, error) { return 0, nil }))
		defer node.Crash()
		assert.NoError(t, node.Read(t.Context(), func(n *newer) {
			assert.Elements(t, "the converted tickets", keysOf(byRank.Of(n.Tickets)), []int{7})
		}))
	})
}

func TestAStaleIndexPreventsSnapshotsUntilASet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openOffice(t, t.TempDir())
		assert.Must(node.Do(t.Context(), request{"add", 1, 5}))
		assert.Must(node.Do(t.Context(), request{"change without Set", 1, 6}))
		assert.ErrorIs(t, "a snapshot after a change through Get", node.SaveSnapshot(t.Context(), io.Discard), raftstore.ErrDataLoss)
		assert.Must(node.Do(t.Context(), request{"add", 1, 6}))

		assert.Must(node.Do(t.Context(), request{"add", 2, 0}))
		assert.Must(node.Do(t.Context(), request{Op: "change the newest without Set", Rank: 1}))
		err := node.SaveSnapshot(t.Context(), io.Discard)
		assert.ErrorIs(t, "a snapshot with a stale index", err, raftstore.ErrDataLoss)
		assert.ErrorContains(t, err, "out of date for the key 2")

		assert.Must(node.Do(t.Context(), request{"add", 2, 1}))
		assert.ErrorIs(t, "a snapshot after the Set", node.SaveSnapshot(t.Context(), io.Discard), nil)
	})
}

// failures records the failure that storetest finds in a program.
type failures struct {
	*testing.T
	text atomic.Value
}

func (f *failures) Error(args ...any) { f.text.Store(fmt.Sprint(args...)) }

func TestStoretestFindsAMissingSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		found := &failures{T: t}
		c := storetest.Replicate(found, (*office).serve, storetest.Options{})
		assert.Must(c.Leader().Inside().Do(c.Ctx(), request{"add", 1, 5}))
		assert.Must(c.Leader().Inside().Do(c.Ctx(), request{"change without Set", 1, 6}))
		assert.Contains(t, found.text.Load(), "a Set is missing", "index_replicated_test.go", "for the key 1")
	})
}

func TestIndexesInASimulation(t *testing.T) {
	storetest.Simulate(t, storetest.Simulation[office, request, []int]{
		Apply: (*office).serve,
		Runs:  1,
		Generate: func(r *rand.Rand, _ *office) request {
			return request{[]string{"add", "add", "call"}[r.IntN(3)], r.IntN(30), r.IntN(8)}
		},
		Invariant: func(o *office) error {
			var want []int
			for rank := 1; rank < 8; rank++ {
				for id, t := range o.tickets().All() {
					if t.Rank == rank {
						want = append(want, id)
					}
				}
			}
			if got := keysOf(byRank.Of(o.tickets())); !slices.Equal(got, want) {
				return fmt.Errorf("the index has %v, want %v", got, want)
			}
			return nil
		},
	})
}

// archive has a map that comes from a command, and one that is not stored.
type archive struct {
	Imported ordered.Map[int, *ticket]
	cache    map[string]ordered.Map[int, *ticket] `json:"-"`
}

type archiveCommand struct {
	Op      string
	Tickets ordered.Map[int, *ticket]
}

func (a *archive) apply(c archiveCommand) (bool, error) {
	switch c.Op {
	case "import":
		a.Imported = c.Tickets
	case "cache":
		a.cache = map[string]ordered.Map[int, *ticket]{"front": c.Tickets}
	default:
		for _, m := range []ordered.Map[int, *ticket]{a.Imported, a.cache["front"]} {
			for _, t := range m.All() {
				t.Rank++ // without a Set
			}
		}
	}
	return true, nil
}

func TestAMissingSetIsFoundInAMapFromACommandAndInACache(t *testing.T) {
	for _, op := range []string{"import", "cache"} {
		synctest.Test(t, func(t *testing.T) {
			node := assert.Must(raftstore.Replicate(t.Context(), oneNode(t.TempDir()), (*archive).apply))
			defer node.Crash()
			command := archiveCommand{Op: op}
			command.Tickets.Set(1, &ticket{5})
			assert.Must(node.Do(t.Context(), command))
			assert.Must(node.Do(t.Context(), archiveCommand{Op: "change"}))
			assert.ErrorContains(t, node.SaveSnapshot(t.Context(), io.Discard), "out of date for the key 1")
		})
	}
}
