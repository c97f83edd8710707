package raftstore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The results of several releases of one program.
type (
	balanceV1 struct{ Balance int64 }
	balanceV2 struct{ Cents int64 }
	withFee   struct {
		Balance, Fee int64
		Note         string `json:",omitempty"`
	}
)

func addV1(sum *int64, n int64) (balanceV1, error) { *sum += n; return balanceV1{*sum}, nil }
func addV2(sum *int64, n int64) (balanceV2, error) { *sum += n; return balanceV2{*sum}, nil }

var toCents = raftstore.Convert(func(old balanceV1) balanceV2 { return balanceV2{old.Balance} })

func atVersion2(cfg *raftstore.Config) { cfg.Version = 2 }

// nextRelease is like upgrade, for a program that was at version 2.
func nextRelease[T, S, C, R any](
	t *testing.T, n *storetest.Node[T], apply func(*S, C) (R, error), conversions ...raftstore.Conversion,
) *raftstore.Replicated[S, C, R] {
	t.Helper()
	n.Crash()
	cfg := n.Config()
	cfg.Version, cfg.Conversions = 3, conversions
	r, err := raftstore.Replicate(t.Context(), cfg, apply)
	assert.ErrorIs(t, "starting the next release", err, nil)
	t.Cleanup(r.Crash)
	return r
}

func TestTheResultForAKeyIsConvertedOrLost(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := storetest.Replicate(t, addV1, storetest.Options{Nodes: 1, Tune: f.atVersion2})
		_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "k", 700)
		assert.ErrorIs(t, "the first request", err, nil)
		restartFromSnapshots(c)

		forgetful := nextRelease(t, c.Nodes[0], addV2)
		_, err = forgetful.DoWithKey(c.Ctx(), "k", 700)
		assert.ErrorIs(t, "without a conversion", err, raftstore.ErrResultLost)
		forgetful.Crash()

		if got, err := nextRelease(t, c.Nodes[0], addV2, toCents).DoWithKey(c.Ctx(), "k", 700); got.Cents != 700 || err != nil {
			t.Errorf("with a conversion: got %+v and the error %v, want 700", got, err)
		}
	})
}

func TestAResultFromALeaderOfAnotherRelease(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		tune := func(cfg *raftstore.Config) { cfg.Version, cfg.Hooks.Inspect = 2, nil }
		c := storetest.Replicate(t, addV1, f.with(storetest.Options{Tune: tune}))
		old := c.Leader().Inside()
		others := c.Others(c.Leader())
		renamed := nextRelease(t, others[0], addV2, toCents)
		extended := nextRelease(t, others[1], func(sum *int64, n int64) (withFee, error) { *sum += n; return withFee{*sum, 1, ""}, nil })
		lead := func(id string) {
			c.Until(id+" to lead", func() bool { return old.Transfer(c.Ctx(), id) == nil && old.LeaderID() == id })
		}

		lead(old.Status().NodeID)
		if got, err := renamed.Do(c.Ctx(), 1); got.Cents != 1 || err != nil {
			t.Errorf("converted: got %+v and the error %v, want 1", got, err)
		}
		if got, err := extended.Do(c.Ctx(), 1); got.Balance != 2 || err != nil {
			t.Errorf("with a field less: got %+v and the error %v, want 2", got, err)
		}
		lead(others[1].ID)
		if got, err := old.Do(c.Ctx(), 1); got.Balance != 3 || err != nil {
			t.Errorf("with a field more: got %+v and the error %v, want 3", got, err)
		}
		lead(others[0].ID)
		_, err := old.Do(c.Ctx(), 1)
		assert.ErrorIs(t, "with a renamed field", err, raftstore.ErrResultLost)
		assert.ErrorIs(t, "the node", old.Err(), nil)
	})
}

func TestAKeyTellsCommandsApartAfterAnUpgrade(t *testing.T) {
	type extended struct {
		ID     int
		DryRun bool
	}
	check := func(t *testing.T, repeat, other func() (int, error)) {
		t.Helper()
		if got, err := repeat(); got != 1 || err != nil {
			t.Errorf("the repetition: got %d and the error %v, want 1", got, err)
		}
		_, err := other()
		assert.ErrorIs(t, "another command", err, raftstore.ErrInvalidKey)
	}
	for _, fromSnapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("snapshot=", fromSnapshot), func(t *testing.T) {
			inBothFormats(t, func(t *testing.T, f dataFormat) {
				c := storetest.Replicate(t, (*listV1).push, storetest.Options{Nodes: 1, Tune: f.atVersion2})
				_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "k", pushV1{7})
				assert.ErrorIs(t, "the first request", err, nil)
				if fromSnapshot {
					restartFromSnapshots(c)
				}

				same := nextRelease(t, c.Nodes[0], (*listV1).push)
				check(t, func() (int, error) { return same.DoWithKey(c.Ctx(), "k", pushV1{7}) },
					func() (int, error) { return same.DoWithKey(c.Ctx(), "k", pushV1{8}) })
				same.Crash()

				added := nextRelease(t, c.Nodes[0], func(l *listV1, e extended) (int, error) { return l.push(pushV1{e.ID}) })
				check(t, func() (int, error) { return added.DoWithKey(c.Ctx(), "k", extended{ID: 7}) },
					func() (int, error) { return added.DoWithKey(c.Ctx(), "k", extended{ID: 8}) })
				added.Crash()

				retyped := nextRelease(t, c.Nodes[0], (*listV2).push, toV2...)
				check(t, func() (int, error) { return retyped.DoWithKey(c.Ctx(), "k", pushV2{ID: "7"}) },
					func() (int, error) { return retyped.DoWithKey(c.Ctx(), "k", pushV2{ID: "7", DryRun: true}) })
			})
		})
	}
}

func nested(levels int) json.RawMessage {
	return json.RawMessage(strings.Repeat("[", levels) + strings.Repeat("]", levels))
}

func TestADeepResultSurvivesASnapshot(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c, _ := unchecked(t, func(_ *int, levels int) (json.RawMessage, error) { return nested(levels), nil }, 1, f.atVersion2)
		for round := range 2 {
			for _, levels := range []int{9995, 9996, 10_000} {
				got, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), fmt.Sprint(levels), levels)
				if err != nil || !bytes.Equal(got, nested(levels)) {
					t.Fatalf("round %d, %d levels: got %d bytes and the error %v", round, levels, len(got), err)
				}
			}
			restartFromSnapshots(c)
		}
	})
}

func TestACommandThatCouldNotBeReadAgainIsRefused(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c, _ := unchecked(t, func(*int, json.RawMessage) (int, error) { return 0, nil }, 1, f.atVersion2)
		n := c.Nodes[0].Inside()
		do(t, n, nested(9999))
		_, err := n.Do(c.Ctx(), nested(10_000))
		assert.ErrorIs(t, "without a key", err, raftstore.ErrDataLoss)
		_, err = n.DoWithKey(c.Ctx(), "k", nested(9999))
		assert.ErrorIs(t, "with a key", err, raftstore.ErrDataLoss)
	})
}

func TestKeysThatAreDroppedEarlyAreReported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := meters{}
		c, log := unchecked(t, addV1, 1, func(cfg *raftstore.Config) {
			cfg.Version, cfg.MaxKeys = 2, 2
			cfg.KeyRetention = time.Minute
			m.attach(cfg)
		})
		use := func(keys ...string) {
			for _, key := range keys {
				_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), key, 1)
				assert.ErrorIs(t, key, err, nil)
			}
		}
		use("a", "b")
		time.Sleep(2 * time.Minute)
		use("c", "d")
		if log.Contains("dropped before their retention ends") {
			t.Fatalf("keys that had expired caused a warning:\n%s", log)
		}
		use("e", "f")
		warnings := strings.Count(log.String(), "dropped before their retention ends")
		dropped, kept := m.sum(t, "ha_dispatcher_raftstore_keys_dropped_total"), m.sum(t, "ha_dispatcher_raftstore_keys")
		if warnings != 1 || dropped != 2 || kept != 2 {
			t.Errorf("%d warnings, %v keys dropped and %v kept; want 1, 2 and 2", warnings, dropped, kept)
		}
	})
}

func TestDatedCommandsHaveTheLeadersClockAfterAnOutage(t *testing.T) {
	type booking struct {
		raftstore.Timed
		raftstore.Dated
	}
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		book := func(all *[]booking, b booking) (booking, error) { *all = append(*all, b); return b, nil }
		c := storetest.Replicate(t, book, storetest.Options{Tune: f.set})
		do(t, c.Leader().Inside(), booking{})
		for _, n := range c.Nodes {
			n.Crash()
		}
		time.Sleep(48 * time.Hour)
		for _, n := range c.Nodes {
			n.Start()
		}
		forged := booking{Dated: raftstore.Dated{WallTime: time.Unix(5, 0)}}
		got := do(t, c.Others(c.Leader())[0].Inside(), forged)
		if time.Since(got.WallTime) > time.Minute || time.Since(got.Now) < 47*time.Hour {
			t.Errorf("at %v, the wall time is %v and the log time %v; want only the log time to lag", time.Now(), got.WallTime, got.Now)
		}
		c.Same()
	})
}

func TestDatedInTheWrongPlaceIsRefused(t *testing.T) {
	type wrong struct{ *raftstore.Dated }
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{}, func(*int, wrong) (int, error) { return 0, errors.ErrUnsupported })
	if err == nil || !strings.Contains(err.Error(), "would never get the wall-clock time") {
		t.Errorf("got the error %v, want one about the time", err)
	}
}

func TestAKeyWhoseCommandCannotBeReadAnyMoreHasAnUnknownOutcome(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := storetest.Replicate(t, addV1, storetest.Options{Nodes: 1, Tune: f.atVersion2})
		_, err := c.Leader().Inside().DoWithKey(c.Ctx(), "k", 1)
		assert.ErrorIs(t, "before the upgrade", err, nil)
		restartFromSnapshots(c)
		next := nextRelease(t, c.Leader(), func(sum *int64, l line) (balanceV1, error) { return addV1(sum, int64(l.Number)) })
		if _, err := next.DoWithKey(c.Ctx(), "k", line{Number: 1}); !errors.Is(err, raftstore.ErrOutcomeUnknown) ||
			errors.Is(err, raftstore.ErrResultLost) {
			t.Errorf("got %v, want only ErrOutcomeUnknown", err)
		}
	})
}
