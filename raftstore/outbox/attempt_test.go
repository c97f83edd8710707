package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// numbers lists the Attempt of each delivery of a text.
func (f *fixture) numbers(text string) string {
	var all []int
	for _, m := range f.attempts() {
		if m.Body.Text == text {
			all = append(all, m.Attempt)
		}
	}
	return fmt.Sprint(all)
}

// problems returns all problems and warnings that a node knows of.
func problems(n member) (text string) {
	for _, m := range n.Store().Status().Members {
		text += m.Problem + m.Warning
	}
	return text
}

// restartOnKill restarts the leader whenever it delivers "kills", and returns how often that was.
func (f *fixture) restartOnKill(giveUpAt int) (crashes int) {
	killed := make(chan struct{}, 100)
	deliver := func(ctx context.Context, m message) (string, error) {
		if m.Body.Text != "kills" {
			retry.Sleep(ctx, 2*time.Second)
		} else if m.Attempt < giveUpAt {
			time.Sleep(time.Second / 2)
			killed <- struct{}{}
			<-ctx.Done()
		}
		return "", ctx.Err()
	}
	f.run(outbox.Options{}, deliver)
	f.post("a", "kills", "z")
	for ; crashes < 20; crashes++ {
		select {
		case <-killed:
		case <-time.After(15 * time.Second):
			return crashes
		}
		n := f.Leader()
		n.Crash()
		n.Start()
		f.run(outbox.Options{}, deliver) // the other nodes refuse a second Run
	}
	return crashes
}

func TestAttemptsCountAcrossCrashesAndBlameNoOtherMessage(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			f := start(t, nodes)
			assert.Equal(t, "the crashes", f.restartOnKill(4), 4)
			assert.Equal(t, "the attempts of the culprit", f.numbers("kills"), "[1 1 2 3 4]")
			assert.Equal(t, "the attempts of an earlier message", f.numbers("a"), "[1 1 2]")
			assert.Equal(t, "the attempts of a later message", f.numbers("z"), "[1 1 2]")
			assert.Equal(t, "the messages left", len(f.pending(f.Leader())), 0)
		})
	}
}

func TestAMessageThatKeepsCrashingIsHeldUntilAnOperatorResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		assert.Equal(t, "the crashes", f.restartOnKill(6), 6)
		assert.Contains(t, problems(f.Leader()), f.pending(f.Leader())[0].ID, "is held", "5 processes in a row")
		assert.NoError(t, f.Leader().Store().Resume(f.Ctx(), ""))
		time.Sleep(time.Minute)
		assert.Equal(t, "the attempts", f.numbers("kills"), "[1 1 2 3 4 5 6]")
		assert.Equal(t, "the problems", problems(f.Leader()), "")
	})
}

func TestFailuresCountOnAllLeadersButHandoversAndStopsDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 3)
		deliver := func(ctx context.Context, m message) (string, error) {
			if m.Attempt > 2 {
				<-ctx.Done()
			}
			return "", errors.New("the receiver is down")
		}
		f.run(outbox.Options{}, deliver)
		f.post("a")
		for i := range 4 {
			time.Sleep(2 * time.Second)
			if n := f.Leader(); i%2 == 0 {
				f.Others(n)[0].Lead()
			} else {
				n.Stop()
				n.Start()
				f.run(outbox.Options{}, deliver)
			}
		}
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the attempts", f.numbers("a"), "[1 2 3 3 3 3 3]")
	})
}

func TestASoundMessageCostsOnlyItsReceipt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{}, func(context.Context, message) (string, error) { return "", nil })
		time.Sleep(2 * time.Second)
		before := f.Leader().Store().AppliedIndex()
		f.post("a")
		time.Sleep(time.Second)
		assert.Equal(t, "the log entries", f.Leader().Store().AppliedIndex()-before, 2)
	})
}

func TestAMessageWhoseResultCannotBeStoredIsHeldOnAllLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 3)
		f.run(outbox.Options{}, func(_ context.Context, m message) (string, error) {
			return map[string]string{"a1": "\xff", "c1": strings.Repeat("x", 2<<20)}[m.Body.Text], nil
		})
		f.post("a1", "a2", "b1", "c1")
		time.Sleep(time.Second)
		f.Leader().Crash()
		time.Sleep(10 * time.Second)
		assert.Equal(t, "the attempts", f.numbers("a1"), "[1]")
		f.wantReplies("b1")
		held := f.pending(f.Leader())[0]
		assert.Equal(t, "the attempts with a huge result", f.numbers("c1"), "[1]")
		for _, n := range f.Running() {
			assert.Contains(t, problems(n), "it was delivered", "(and 1 more)")
		}
		f.drop(f.pending(f.Leader())[2])
		f.drop(held)
		time.Sleep(2 * time.Second)
		f.wantReplies("b1", "a2")
		assert.NotContains(t, problems(f.Leader()), "is held")
	})
}

func TestAStuckDeliveryIsReportedAndHoldsUpOnlyItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 3)
		f.Nodes[0].Lead()
		release := make(chan struct{})
		f.run(outbox.Options{Timeout: time.Second}, func(_ context.Context, m message) (string, error) {
			if m.Body.Text != "a" {
				return "", nil
			}
			if len(f.attempts()) > 1 {
				return "", errors.New("the receiver is down")
			}
			<-release
			return "", nil
		})
		f.post("a")
		time.Sleep(8 * time.Second)
		assert.Contains(t, problems(f.Nodes[2]), f.attempts()[0].ID, "is stuck")
		f.Nodes[1].Lead()
		f.Nodes[0].Lead()
		time.Sleep(6 * time.Second)
		before := f.numbers("a")
		f.post("b")
		time.Sleep(5 * time.Second)
		f.wantReplies("b")
		assert.Equal(t, "the attempts beside the stuck one", f.numbers("a"), before)
		close(release)
		time.Sleep(2 * time.Second)
		assert.NotContains(t, problems(f.Nodes[2]), "stuck")
	})
}

func TestALateDeliveryStillCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{Timeout: time.Second}, func(context.Context, message) (string, error) {
			time.Sleep(10 * time.Second)
			return "", nil
		})
		f.post("a")
		time.Sleep(8 * time.Second)
		f.wantMetrics(map[string]int{"stuck_deliveries": 1, "held_messages": 0})
		time.Sleep(3 * time.Second)
		f.wantMetrics(map[string]int{"stuck_deliveries": 0, "messages": 0})
	})
}

var (
	refuse      = raftstore.Register(&kinds, "refuse", func(*office, int) (int, error) { return 0, errors.New("no stamps left") })
	refuseLater = raftstore.Register(&kinds, "refuse-later", func(o *office, p posting) (int, error) {
		o.Timers.Set(p.Text, p.Now.Add(time.Second), refuse.Command(0))
		return 0, nil
	})
)

func TestATimerWhoseCommandIsRefusedIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		_, err := refuseLater.Do(f.Ctx(), f.Leader().Inside(), posting{Text: "reminder"})
		assert.NoError(t, err)
		time.Sleep(2 * time.Second)
		assert.Contains(t, problems(f.Leader()), `"reminder"`, "no stamps left")
		f.wantMetrics(map[string]int{"ha_dispatcher_raftstore_timers_refused_total": 1})
	})
}

// A machine that dies closes no connections, so the next leader is elected before it notices the silence.
func TestAttemptsCountWhenALeaderDiesSilently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 3)
		f.run(outbox.Options{Timeout: time.Hour}, hang)
		f.post("a")
		for range 3 {
			time.Sleep(10 * time.Second)
			n := f.Leader()
			f.Network.Isolate(n.Addr)
			n.Crash()
			time.Sleep(20 * time.Second)
			f.Network.Heal()
			n.Start()
			f.run(outbox.Options{Timeout: time.Hour}, hang)
		}
		assert.Equal(t, "the attempts", f.numbers("a"), "[1 1 2 3]")
	})
}

func hang(ctx context.Context, _ message) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

// crashLeader crashes the leader and starts it again, as often as asked, each time a second after it has begun its deliveries.
func (f *fixture) crashLeader(times int, opts outbox.Options, deliver func(context.Context, message) (string, error)) {
	for range times {
		time.Sleep(time.Second)
		n := f.Leader()
		n.Crash()
		n.Start()
		f.run(opts, deliver)
	}
}

func TestAStopForgivesOnlyItsOwnAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{}, hang)
		f.post("a")
		f.crashLeader(3, outbox.Options{}, hang)
		time.Sleep(time.Second)
		f.Nodes[0].Stop()
		f.Nodes[0].Start()
		f.run(outbox.Options{}, hang)
		time.Sleep(time.Second)
		assert.Equal(t, "the attempts", f.numbers("a"), "[1 1 2 3 3]")
	})
}

func TestAMessageThatWaitsForASuspectDoesNotStartInAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{}, hang)
		f.post("a")
		f.crashLeader(2, outbox.Options{Timeout: 5 * time.Second}, hang)
		time.Sleep(time.Second)
		f.post("b")
		time.Sleep(time.Second)
		assert.NoError(t, f.Leader().Store().Pause(f.Ctx()))
		time.Sleep(10 * time.Second)
		assert.Equal(t, "the attempts of the message that waited", f.numbers("b"), "[]")
	})
}

func TestAStuckSuspectDoesNotHoldUpTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		release := make(chan struct{})
		defer close(release)
		f.run(outbox.Options{}, hang)
		f.post("a")
		f.crashLeader(1, outbox.Options{}, hang)
		f.crashLeader(1, outbox.Options{Timeout: time.Second}, func(_ context.Context, m message) (string, error) {
			if m.Key == "a" {
				<-release
			}
			return "", nil
		})
		time.Sleep(time.Second)
		f.post("b")
		time.Sleep(time.Second)
		f.wantReplies()
		time.Sleep(10 * time.Second)
		f.wantReplies("b")
	})
}

func TestAMessageStaysHeldAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{}, func(context.Context, message) (string, error) { return "\xff", nil })
		f.post("a")
		time.Sleep(time.Second)
		f.Nodes[0].Stop()
		f.Nodes[0].Start()
		f.run(outbox.Options{}, acceptAll)
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the attempts", f.numbers("a"), "[1]")
		assert.Contains(t, problems(f.Leader()), "is held")
	})
}
