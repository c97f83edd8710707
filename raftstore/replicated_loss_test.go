package raftstore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func do[S, C, R any](t *testing.T, n *raftstore.Replicated[S, C, R], command C) R {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), storetest.Patience)
	defer cancel()
	result, err := n.Do(ctx, command)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func wantLoss(t *testing.T, err error, field string) {
	t.Helper()
	if !errors.Is(err, raftstore.ErrDataLoss) || !strings.Contains(err.Error(), field) {
		t.Errorf("got %v, want ErrDataLoss that names %s", err, field)
	}
}

var oneNode = storetest.Options{Nodes: 1}

type monitor struct {
	Checks  int
	LastErr error
}

func (m *monitor) check(fails bool) (int, error) {
	if m.Checks, m.LastErr = m.Checks+1, nil; fails {
		m.LastErr = io.EOF
	}
	return m.Checks, nil
}

func TestASnapshotThatWouldLoseDataNeverReplacesTheLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var log logbuffer.Buffer
		c := storetest.Replicate(t, (*monitor).check, lan(storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = 1, 20*time.Millisecond, 1
			cfg.Logger, cfg.Hooks.AfterApply = slog.New(slog.NewTextHandler(&log, nil)), nil
		}}))
		leader := c.Leader()
		complaining := func() (n int) {
			for _, m := range c.Nodes[0].Store().Status().Members {
				if !m.Healthy && strings.Contains(m.Problem, "LastErr") {
					n++
				}
			}
			return n
		}
		for range 5 {
			do(t, leader.Inside(), true)
		}
		c.Until("all nodes to name the field", func() bool { return complaining() == 3 && log.Contains("LastErr") })
		wantLoss(t, leader.Store().SaveSnapshot(c.Ctx(), io.Discard), "LastErr")

		leader.Crash()
		leader.Start()
		do(t, leader.Inside(), false)
		c.Until("health to recover", func() bool { return complaining() == 0 })
		c.Same()
		if checks := do(t, leader.Inside(), false); checks != 7 {
			t.Errorf("%d checks, want 7", checks)
		}
	})
}

// reporting is a test that expects to fail.
type reporting struct {
	*testing.T
	logbuffer.Buffer
}

func (r *reporting) Error(args ...any) { fmt.Fprintln(&r.Buffer, args...) }

func TestATestLearnsOfALossAtTheCommandThatCausesIt(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		test := &reporting{T: t}
		c := storetest.Replicate(test, (*monitor).check, lan(storetest.Options{Tune: f.set}))
		for _, fails := range []bool{false, true, false} {
			do(t, c.Nodes[1].Inside(), fails)
		}
		c.Applied()
		if said := test.String(); strings.Count(said, "\n") != 1 || !strings.Contains(said, "after the command true") || !strings.Contains(said, "LastErr") {
			t.Errorf("the test was told %q", said)
		}
	})
}

func TestSharedPointersSurviveACrash(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		type job struct{ Claimed bool }
		type state struct {
			ByID  map[string]*job
			Queue []*job
		}
		c := storetest.Replicate(t, func(s *state, claim bool) (bool, error) {
			if claim {
				s.Queue[0].Claimed = true
			} else {
				s.Queue = []*job{{}}
				s.ByID = map[string]*job{"a": s.Queue[0]}
			}
			return s.ByID["a"].Claimed, nil
		}, lan(storetest.Options{Tune: f.set}))
		n := c.Leader()
		do(t, n.Inside(), false)
		c.Same() // takes snapshots
		n.Crash()
		n.Start()
		n.Lead()
		if !do(t, n.Inside(), true) {
			t.Error("the map and the queue have different jobs")
		}
		c.Same()
	})
}

// retried gets three retries unless it names a number.
type retried struct {
	Retries int `json:",omitempty"`
}

func (r *retried) UnmarshalJSON(b []byte) error {
	type plain retried
	r.Retries = 3
	return json.Unmarshal(b, (*plain)(r))
}

func TestOwnMethodsAndEmptyMapsSurviveACrash(t *testing.T) {
	type state struct {
		Default  retried
		Seen     map[int]bool `json:",omitempty"`
		Commands int
	}
	var log logbuffer.Buffer
	c := storetest.Replicate(t, func(s *state, r retried) (retried, error) {
		if s.Commands++; s.Commands == 1 {
			s.Seen = map[int]bool{}
		}
		s.Seen[r.Retries] = true
		clear(s.Seen)
		return retried{}, nil
	}, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) }})
	n := c.Leader()
	for range 2 {
		do(t, n.Inside(), retried{})
		if err := n.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	for _, warning := range []string{"in=command field=Retries", "in=result field=Retries", "in=state field=Default.Retries"} {
		if got := strings.Count(log.String(), warning); got != 1 {
			t.Errorf("got %d warnings with %q, want 1", got, warning)
		}
	}
	n.Crash()
	n.Start()
	if got := do(t, n.Inside(), retried{}); got.Retries != 3 {
		t.Errorf("got %d retries, want the default of 3", got.Retries)
	}
}

func TestDoReportsWhetherACommandWasExecuted(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		type state struct {
			Executed int
			Address  netip.Addr // has no exported field
		}
		errBusy := errors.New("busy")
		c := storetest.Replicate(t, func(s *state, command string) (any, error) {
			s.Executed++
			switch command {
			case "wrapped":
				return nil, errors.Join(io.EOF, fmt.Errorf("%w", (*fs.PathError)(nil)), fmt.Errorf("lock \xff: %w, try later", errBusy))
			case "no JSON":
				return func() {}, nil
			case "hash":
				return "\xff", nil
			}
			return s.Executed, nil
		}, lan(storetest.Options{Tune: f.set}))
		leader := c.Leader()
		n := c.Others(leader)[0].Inside()

		if _, err := n.Do(c.Ctx(), "wrapped"); !errors.Is(err, errBusy) || !errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("a wrapped error: %v", err)
		}
		for _, command := range []string{"no JSON", "hash"} {
			_, err := n.Do(c.Ctx(), command)
			if !errors.Is(err, raftstore.ErrResultLost) || !errors.Is(err, raftstore.ErrOutcomeUnknown) || errors.As(err, new(*raftstore.CommandError)) {
				t.Errorf("%s as the result: %v", command, err)
			}
		}
		_, err := n.Do(c.Ctx(), "\xff")
		wantLoss(t, err, "UTF-8")
		if executed := do(t, n, "count"); executed != 4.0 {
			t.Errorf("%v commands were executed, want 4", executed)
		}
		c.Same()

		leader.Crash()
		c.Running()[1].Crash()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := n.Do(ctx, "count"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Do without a leader: %v", err)
		}
		if err := n.Read(ctx, func(*state) {}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Read without a leader: %v", err)
		}
	})
}

func set(s *int, n int) (int, error) { *s = n; return n, nil }

func TestWaitSeesTheNodesOwnCommands(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, set, lan(storetest.Options{}))
		for i := 1; i <= 12; i++ {
			n, seen := c.Nodes[i%3].Inside(), 0
			do(t, n, i)
			if err := n.Wait(c.Ctx(), func(s *int) bool { seen = *s; return true }); err != nil || seen != i {
				t.Errorf("after setting %d, Wait sees %d: %v", i, seen, err)
			}
		}
	})
}

// starts lets the cluster see as many writers as if its nodes had started so often.
func starts(n *storetest.Node[*raftstore.Replicated[int, int, int]], count int) {
	for i := range count {
		n.Propose(fmt.Appendf(nil, `{"writer":"w%d","number":1,"answered":1,"since":%d,"command":0}`, i, n.Store().AppliedIndex()))
	}
}

func TestTheFirstCommandAfterAThousandStartsIsExecuted(t *testing.T) {
	c := storetest.Replicate(t, set, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Hooks.AfterApply = nil }})
	n := c.Leader()
	starts(n, 1020)
	var archive bytes.Buffer
	if err := n.Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
		t.Fatal(err)
	}
	other := storetest.Replicate(t, set, oneNode).Leader().Inside()
	if err := other.RestoreSnapshot(c.Ctx(), &archive); err != nil {
		t.Fatal(err)
	}
	do(t, other, 1) // although this log is far shorter

	joining := c.Add() // has applied nothing when Do begins
	done := make(chan error)
	go func() { _, err := joining.Inside().Do(t.Context(), 1); done <- err }()
	c.Try("the join", func(ctx context.Context) error {
		return n.Store().Join(ctx, raftstore.Peer{ID: joining.ID, Addr: joining.Addr}, false)
	})
	if err := <-done; err != nil {
		t.Error(err)
	}
}
