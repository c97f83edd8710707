package sender

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// rig has a sender, and a machine that lists its commands and returns each as its result.
type rig struct {
	*Sender
	t       *testing.T
	propose func(ctx context.Context, group proposal.Group) ([][]byte, error)
	room    atomic.Int64

	applying sync.Mutex
	index    uint64
}

type stoppedClock struct{}

func (stoppedClock) Now() time.Time    { return time.UnixMilli(1) }
func (stoppedClock) Observe(time.Time) {}
func (stoppedClock) Reset(time.Time)   {}

var errLost = errs.OutcomeUnknown(errors.New("the answer was lost"))

func withRig(t *testing.T, test func(g *rig)) {
	synctest.Test(t, func(t *testing.T) {
		g := &rig{t: t}
		g.Sender = New(Config{
			Machine: typed.NewMachine(typed.Config{Clock: stoppedClock{}}, typed.ProgramOf(func(list *[]int, n int) (int, error) {
				*list = append(*list, n)
				return n, nil
			})),
			CommittedIndex: func() uint64 { return 0 },
			CheckSize:      func([]byte) error { return nil },
			IsLeader:       func() bool { return true },
			Propose: func(ctx context.Context, group proposal.Group, _ bool) ([][]byte, error) {
				return g.propose(ctx, group)
			},
			Retry:          repeat,
			OnResponse:     func(uint64) {},
			ObserveAttempt: func(bool, error, ...time.Duration) {},
			ReleaseWindow:  func(room int64) { g.room.Add(-room) },
		})
		g.apply([]byte(typed.FormatSwitchEntry))
		test(g)
		time.Sleep(time.Minute)
		g.mu.Lock()
		defer g.mu.Unlock()
		room := g.room.Load()
		if room != 0 {
			t.Errorf("the room that is still taken: got that of %v commands, want none", room)
		}
		if len(g.sequences.pending) > 0 {
			t.Errorf("the numbers that are still pending: got %v, want none", g.sequences.pending)
		}
		if g.open != nil {
			t.Errorf("the batch that is still open: got %v, want none", g.open)
		}
	})
}

func repeat(ctx context.Context, try func() error) error {
	for {
		err := try()
		if temporary := errors.Is(err, errLost) || errors.Is(err, errs.ErrNoLeader); !temporary || !retry.Sleep(ctx, time.Millisecond) {
			return err
		}
	}
}

// apply applies one log entry.
func (g *rig) apply(commands ...[]byte) (results [][]byte) {
	g.applying.Lock()
	defer g.applying.Unlock()
	g.index++
	for _, command := range commands {
		result, err := g.cfg.Machine.Apply(typed.EntryInfo{Index: g.index}, command)
		if err != nil {
			g.t.Error(err)
		}
		results = append(results, result)
	}
	return results
}

func (g *rig) executed() []int {
	g.applying.Lock()
	defer g.applying.Unlock()
	return slices.Clone(*g.cfg.Machine.State().(*[]int))
}

func (g *rig) add(commands ...int) Ticket {
	drafts := make([]typed.Draft, len(commands))
	var size proposal.Size
	for i := range commands {
		if err := g.cfg.Machine.Encode(&drafts[i], &commands[i], ""); err != nil {
			g.t.Error(err)
		}
		size = size.Plus(SizeOf(&drafts[i]))
	}
	g.room.Add(int64(len(commands)))
	return g.Add(drafts, size, int64(len(commands)))
}

func (g *rig) wait(t Ticket, limit time.Duration) []Command {
	ctx, cancel := context.WithTimeout(g.t.Context(), limit)
	defer cancel()
	return t.Wait(ctx)
}

// want checks the errors of a ticket's commands. Only errs.ErrOutcomeUnknown itself matches an unknown outcome.
func (g *rig) want(t Ticket, limit time.Duration, want ...error) {
	g.t.Helper()
	for i, c := range g.wait(t, limit) {
		if !errors.Is(c.Err, want[i]) || errors.Is(c.Err, errs.ErrOutcomeUnknown) != errors.Is(want[i], errs.ErrOutcomeUnknown) {
			g.t.Errorf("command %d: got the error %v, want %v", i, c.Err, want[i])
		}
	}
}

func (g *rig) wantExecuted(want ...int) {
	g.t.Helper()
	if got := g.executed(); !slices.Equal(got, want) {
		g.t.Errorf("executed %v, want %v", got, want)
	}
}

// play makes each attempt wait a second, and then end with the next error. Attempts with errLost or without an error are applied.
// It returns how many envelopes each attempt has had.
func (g *rig) play(outcomes ...error) (envelopes *[]int) {
	envelopes = new([]int)
	g.propose = func(_ context.Context, group proposal.Group) (results [][]byte, err error) {
		time.Sleep(time.Second)
		commands := group.Take()
		*envelopes = append(*envelopes, len(commands))
		if len(outcomes) > 0 {
			err, outcomes = outcomes[0], outcomes[1:]
		}
		if err == nil || errors.Is(err, errLost) {
			results = g.apply(commands...)
		}
		return results, err
	}
	return envelopes
}
