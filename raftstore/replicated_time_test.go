package raftstore_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type tick struct{ raftstore.Timed }

func record(ticks *[]tick, t *tick) (time.Time, error) {
	*ticks = append(*ticks, *t)
	return t.Now, nil
}

// The nodes' clocks are years apart, and advance only when the test says so.
func TestLogTimeIgnoresTheClocksOfLaterLeaders(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var passed atomic.Int64
		years := map[string]int{"n1": 2020, "n2": 2040, "n3": 2000}
		c := storetest.Replicate(t, record, lan(storetest.Options{Tune: func(cfg *raftstore.Config) {
			start := time.Date(years[cfg.NodeID], 1, 1, 0, 0, 0, 0, time.UTC)
			cfg.Clock = func() time.Time { return start.Add(time.Duration(passed.Load())) }
		}}))
		want := do(t, c.Nodes[1].Inside(), &tick{})
		check := func(when string) {
			t.Helper()
			for _, n := range c.Running() {
				got := do(t, n.Inside(), &tick{raftstore.Timed{Now: time.Now()}}) // which is overwritten
				c.Applied()
				if !got.Equal(want) || !n.Inside().Now().Equal(want) {
					t.Errorf("%s, %s has %v and estimates %v, want %v", when, n.ID, got, n.Inside().Now(), want)
				}
			}
		}
		check("at first")
		for _, n := range c.Nodes {
			n.Lead()
			passed.Add(int64(time.Minute))
			want = want.Add(time.Minute)
			n.Crash()
			check("after the crash of " + n.ID)
			n.Start()
			c.Applied()
		}
		passed.Add(int64(time.Minute))
		want = want.Add(time.Minute)
		for _, n := range c.Nodes {
			n.Stop()
			n.Start()
			c.Until(n.ID+" to learn of the time without commands", func() bool { return n.Inside().Now().Equal(want) })
		}
		check("after a rolling restart")
		for _, from := range []string{"logs", "snapshots"} {
			for _, n := range c.Nodes {
				n.Crash()
			}
			passed.Add(int64(time.Hour))
			for _, n := range c.Nodes {
				n.Start()
			}
			check("after a restart of all nodes from their " + from)
			c.Same()
		}
	})
}

func refusal[C any](t *testing.T, conversions ...raftstore.Conversion) error {
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{Conversions: conversions}, func(*int, C) (int, error) { return 0, nil })
	return err
}

func TestReplicateRefusesWhatCannotWork(t *testing.T) {
	_, noApply := raftstore.Replicate[int, int, int](t.Context(), raftstore.Config{}, nil)
	for want, err := range map[string]error{
		"needs an apply function":                            noApply,
		"At raftstore.Timed } would never get the log time":  refusal[struct{ At raftstore.Timed }](t),
		"*raftstore.Timed } would never get the log time":    refusal[struct{ *raftstore.Timed }](t),
		"[]raftstore_test.tick would never get the log time": refusal[[]tick](t),
		"Conversions[0] returns *int":                        refusal[string](t, raftstore.Convert(func(string) *int { return nil })),
		"Conversions[0] returns <nil>":                       refusal[string](t, raftstore.Conversion{}),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
