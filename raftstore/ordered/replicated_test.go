package ordered_test

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type (
	scores = ordered.Map[name, int8]
	league struct {
		Scores  scores
		ranking ordered.Map[ordered.Entry[int8, name], struct{}] `json:"-"`
	}
)

func (l *league) rank() {
	for player, score := range l.Scores.All() {
		l.ranking.Set(ordered.Entry[int8, name]{Key: score, Value: player}, struct{}{})
	}
}

// join adds players, and returns the best one.
func (l *league) join(players scores) (best scores, _ error) {
	for player, score := range players.All() {
		l.Scores.Set(player, score)
		l.ranking.Set(ordered.Entry[int8, name]{Key: score, Value: player}, struct{}{})
	}
	top, _, _ := l.ranking.Range().Backward().First()
	best.Set(top.Value, top.Key)
	return best, nil
}

func TestMapsAreReplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := storetest.Options{RestartFromSnapshots: true, CheckCaches: true}
		opts.Tune = func(cfg *raftstore.Config) { cfg.Setup = raftstore.SetupWith((*league).rank) }
		c := storetest.Replicate(t, (*league).join, opts)
		for i, player := range []name{"bob", "alice", "carol"} {
			var players scores
			players.Set(player, int8(9-i))
			best, err := c.Nodes[i].Inside().Do(c.Ctx(), players)
			got := maps.Collect(best.All())
			assert.ErrorIs(t, "joining", err, nil)
			assert.Equal(t, "the score of bob among the best", got["bob"], 9)
			c.Nodes[(i+1)%3].Crash()
			c.Nodes[(i+1)%3].Start()
		}
		c.Same()
		v, err := c.Leader().Store().Verify(c.Ctx())
		assert.ErrorIs(t, "Verify", err, nil)
		if len(v.SkippedFields) > 0 {
			t.Errorf("the fields that Verify skips: got %v, want none", v.SkippedFields)
		}
	})
}

func TestMapsInDataFormat1AreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := raftstore.Config{
			NodeID: "n1", DataDir: t.TempDir(), Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}}, Setup: raftstore.SetupWith((*league).rank),
			Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler),
		}
		var inSnapshot, inLog scores
		inSnapshot.Set("alice", 8)
		inLog.Set("bob", 9)
		old := assert.Must(clustertest.OpenFormat1(t.Context(), cfg, (*league).join))
		assert.Must(old.Do(t.Context(), inSnapshot))
		assert.NoError(t, old.SaveSnapshot(t.Context(), io.Discard))
		assert.Must(old.Do(t.Context(), inLog))
		old.Crash()

		node := assert.Must(raftstore.Replicate(t.Context(), cfg, (*league).join))
		defer node.Crash()
		assert.NoError(t, node.Read(t.Context(), func(l *league) {
			assert.Equal(t, "the scores", fmt.Sprint(maps.Collect(l.Scores.All())), "map[alice:8 bob:9]")
		}))
	})
}

func TestAGoMapBecomesAnOrderedMap(t *testing.T) {
	type leagueV1 struct{ Scores map[name]int8 }
	file := filepath.Join(t.TempDir(), "types.json")
	storetest.CheckTypes(t, file, raftstore.Config{}, func(_ *leagueV1, s scores) (scores, error) { return s, nil })
	sorting := raftstore.Convert(func(old map[name]int8) (m scores) {
		for player, score := range old {
			m.Set(player, score)
		}
		return m
	})
	rollback := storetest.CheckTypes(t, file, raftstore.Config{Conversions: []raftstore.Conversion{sorting}}, (*league).join)
	if !strings.Contains(rollback.String(), "Scores") {
		t.Errorf("the field does not prevent a rollback: %v", rollback)
	}
}

func TestReplicateRefusesKeysWithoutAnOrder(t *testing.T) {
	type state struct {
		Cache ordered.Map[int, []ordered.Map[struct{ Price float64 }, int]] `json:"-"`
	}
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{}, func(*state, int) (int, error) { return 0, nil })
	assert.ErrorContains(t, err, "cannot be the key of an ordered.Map: field Price")
}

func TestReplicateRefusesAnEmbeddedMap(t *testing.T) {
	type team struct {
		scores
		Coach string
	}
	_, inState := raftstore.Replicate(t.Context(), raftstore.Config{}, func(*[]team, int) (int, error) { return 0, nil })
	_, inCommand := raftstore.Replicate(t.Context(), raftstore.Config{}, func(*int, struct{ *scores }) (int, error) { return 0, nil })
	for _, err := range []error{inState, inCommand} {
		assert.ErrorContains(t, err, "embeds an ordered.Map")
	}
}

func TestEveryTimeInACommandCanBeStoredAsAKey(t *testing.T) {
	type calendar struct{ Days ordered.Map[time.Time, bool] }
	add := func(c *calendar, at time.Time) (last time.Time, _ error) {
		c.Days.Set(at, true)
		last, _, _ = c.Days.Range().Backward().First()
		return last, nil
	}
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, add, storetest.Options{RestartFromSnapshots: true})
		for _, text := range []string{
			"0000-01-01T00:00:00+23:59", "0000-01-01T00:00:00+00:01", "9999-12-31T19:00:00-05:00", "9999-12-31T23:59:59.999999999-23:59",
		} {
			at, err := time.Parse(time.RFC3339, text)
			if err != nil {
				t.Fatal(err)
			}
			last, err := c.Nodes[0].Inside().Do(c.Ctx(), at)
			assert.ErrorIs(t, fmt.Sprintf("the command %v", text), err, nil)
			if !last.Equal(at) {
				t.Errorf("the result of the command %v: got %v, want %v", text, last, at)
			}
		}
		if err := c.Leader().Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
			t.Fatal(err)
		}
		c.Nodes[1].Crash()
		c.Nodes[1].Start()
		c.Same()
	})
}
