package raftstore_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// journal has the numbers of the executed commands, in order.
type journal struct{ Numbers []int }

var errNegative = errors.New("negative")

// write returns the position of a line.
func (j *journal) write(l clustertest.Line) (int, error) {
	if l.Number < 0 {
		return 0, errNegative
	}
	j.Numbers = append(j.Numbers, l.Number)
	return len(j.Numbers) - 1, nil
}

type journalNode = raftstore.Replicated[journal, clustertest.Line, int]

func numberedLines(n int) []clustertest.Line {
	lines := make([]clustertest.Line, n)
	for i := range lines {
		lines[i].Number = i
	}
	return lines
}

func readJournal(t *testing.T, node *journalNode) (numbers []int) {
	t.Helper()
	assert.ErrorIs(t, "read", node.Read(t.Context(), func(j *journal) { numbers = slices.Clone(j.Numbers) }), nil)
	return numbers
}

// wantPrefix checks that the first n of numberedLines were executed, each once and in order.
func wantPrefix(t *testing.T, node *journalNode, n int) {
	t.Helper()
	numbers := readJournal(t, node)
	for i, number := range numbers {
		if number != i {
			t.Fatalf("command %d was executed at position %d", number, i)
		}
	}
	if len(numbers) != n {
		t.Fatalf("%d commands were executed, want %d", len(numbers), n)
	}
}

// journalCluster starts a cluster without the checks of storetest, which would encode the journal after every command.
func journalCluster(t *testing.T, nodes int) *storetest.Cluster[*journalNode] {
	t.Helper()
	return storetest.Replicate(t, (*journal).write, storetest.Options{Nodes: nodes, Tune: func(cfg *raftstore.Config) {
		cfg.DiskDeadline = time.Hour
		cfg.Hooks.AfterApply, cfg.Hooks.Inspect = nil, nil
	}})
}

// pacedJournal starts a cluster in which every write takes time, so that a test in virtual time can act between them.
func pacedJournal(t *testing.T) *storetest.Cluster[*journalNode] {
	t.Helper()
	c := journalCluster(t, 3)
	c.Applied()
	for _, n := range c.Nodes {
		n.Disk.Slow(10 * time.Millisecond)
	}
	return c
}

func TestDoAllKeepsItsOrderThroughAFailover(t *testing.T) {
	type member = *storetest.Node[*journalNode]
	for name, fault := range map[string]func(c *storetest.Cluster[*journalNode], leader member) (sender member, inject func()){
		"the leader crashes": func(c *storetest.Cluster[*journalNode], leader member) (member, func()) {
			return c.Others(leader)[0], leader.Crash
		},
		"the sender is cut off while it leads": func(c *storetest.Cluster[*journalNode], leader member) (member, func()) {
			return leader, func() {
				c.Network.Isolate(leader.Addr)
				c.NextLeader(leader)
				c.Network.Heal()
			}
		},
		"the answer is lost": func(c *storetest.Cluster[*journalNode], leader member) (member, func()) {
			sender := c.Others(leader)[0]
			return sender, func() { c.Network.Reset(sender.Addr, leader.Addr) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.InVirtualTime(t, func(t *testing.T) {
				c := pacedJournal(t)
				leader := c.Leader()
				sender, inject := fault(c, leader)
				lines := numberedLines(raftstore.FirstChunk + raftstore.SecondChunk + 10)
				before := leader.Store().AppliedIndex()
				var running sync.WaitGroup
				running.Go(func() {
					outcomes, err := sender.Inside().DoAll(t.Context(), lines)
					for i, o := range outcomes {
						if err != nil || o != (raftstore.Outcome[int]{Result: i}) {
							t.Errorf("command %d has the outcome %+v; the call returned %v", i, o, err)
							return
						}
					}
				})
				c.Until("the second entry to be in flight", func() bool {
					synctest.Wait() // the first entry is applied a moment before it is answered
					return leader.Store().AppliedIndex() > before && leader.Store().UnderWay() > 0
				})
				inject()
				running.Wait()
				wantPrefix(t, sender.Inside(), len(lines))
			})
		})
	}
}

func TestEachCommandOfDoAllFailsAlone(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _ := clustertest.Unchecked(t, (*journal).write, 3, func(cfg *raftstore.Config) {
			if cfg.NodeID == "n1" {
				cfg.MaxCommandBytes = 1000
			}
		})
		c.Nodes[0].Lead()
		c.Applied()
		node := c.Nodes[1].Inside()
		outcomes, err := node.DoAll(t.Context(), []clustertest.Line{
			{Number: 0}, {Number: -1}, {Text: "\xff"}, {Number: 1}, {Text: strings.Repeat("x", 2<<20)},
			{Number: 2}, {Text: strings.Repeat("too long for the leader", 100)}, {Number: 3},
		})
		if !errors.Is(err, raftstore.ErrDataLoss) || !strings.Contains(err.Error(), "commands[2]") {
			t.Errorf("DoAll returned %v, want the error of commands[2]", err)
		}
		for i, want := range []error{nil, errNegative, raftstore.ErrDataLoss, nil, raftstore.ErrTooLarge, nil, raftstore.ErrTooLarge, nil} {
			if got := outcomes[i].Err; !errors.Is(got, want) || errors.Is(got, raftstore.ErrOutcomeUnknown) {
				t.Errorf("command %d has the error %v, want %v", i, got, want)
			}
		}
		wantPrefix(t, node, 4)
		outcomes, err = node.DoAll(t.Context(), nil)
		if len(outcomes) != 0 {
			t.Errorf("the outcomes of DoAll without commands: got %v, want none", outcomes)
		}
		assert.ErrorIs(t, "DoAll without commands", err, nil)
	})
}

func TestDoAllSaysWhichCommandsWereInFlightWhenItsContextEnded(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := pacedJournal(t)
		leader := c.Leader()
		before := leader.Store().AppliedIndex()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		done := make(chan []raftstore.Outcome[int])
		go func() {
			outcomes, _ := leader.Inside().DoAll(ctx, numberedLines(1000))
			done <- outcomes
		}()
		c.Until("the second entry to be in flight", func() bool {
			synctest.Wait() // the first entry is applied a moment before it is answered
			return leader.Store().AppliedIndex() > before && leader.Store().UnderWay() > 0
		})
		cancel()
		const sent = raftstore.FirstChunk + raftstore.SecondChunk
		for i, o := range <-done {
			answered := i < raftstore.FirstChunk
			if errors.Is(o.Err, context.Canceled) == answered {
				t.Fatalf("command %v: got the error %v, want context.Canceled: %v", i, o.Err, !answered)
			}
			if errors.Is(o.Err, raftstore.ErrOutcomeUnknown) != (!answered && i < sent) {
				t.Fatalf("command %v: got the error %v, want ErrOutcomeUnknown: %v", i, o.Err, !answered && i < sent)
			}
		}
		time.Sleep(time.Second)
		wantPrefix(t, leader.Inside(), sent)
	})
}

func TestDoAllSendsFewerCommandsAtOnceIfTheirResultsAreLarge(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		large := strings.Repeat("x", 64<<10)
		c, _ := clustertest.Unchecked(t, func(*journal, clustertest.Line) (string, error) { return large, nil }, 1, nil)
		node := c.Leader().Inside()
		c.Applied()
		before := node.AppliedIndex()
		_, err := node.DoAll(t.Context(), numberedLines(raftstore.FirstChunk+100))
		assert.ErrorIs(t, "DoAll", err, nil)
		if entries := node.AppliedIndex() - before; entries < 3 {
			t.Errorf("the commands took %d entries, want 3", entries)
		}
	})
}

func TestCallersOnAFollowerGetTheirOwnResultsThroughAFailover(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		const callers, each = 100, 5
		c := pacedJournal(t)
		leader := c.Leader()
		node := c.Others(leader)[0].Inside()
		positions := make([]int, callers*each)
		var answered atomic.Int32
		var running sync.WaitGroup
		for caller := range callers {
			running.Go(func() {
				for n := caller * each; n < (caller+1)*each; n++ {
					position, err := node.Do(t.Context(), clustertest.Line{Number: n})
					if err != nil {
						t.Error(err)
					}
					positions[n] = position
					answered.Add(1)
				}
			})
		}
		c.Until("the first results", func() bool { return answered.Load() > callers })
		if calls := leader.Store().Calls(); calls > callers/10 {
			t.Errorf("the leader works on %d calls, so the follower does not combine commands", calls)
		}
		leader.Crash()
		running.Wait()
		numbers := readJournal(t, node)
		if len(numbers) != len(positions) {
			t.Fatalf("%d commands were executed, want %d", len(numbers), len(positions))
		}
		for n, position := range positions {
			if numbers[position] != n {
				t.Fatalf("command %d got the result of command %d", n, numbers[position])
			}
		}
	})
}

func TestCallersBeyondTheLimitWaitAndAreNotExecuted(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		const callers, fitting = 80, 64
		c := journalCluster(t, 1)
		leader := c.Leader()
		clustertest.Do(t, leader.Inside(), clustertest.Line{}) // until its types are in the log, a node sends only a few commands at once
		c.Applied()
		leader.Disk.Hang()
		large := clustertest.Line{Text: strings.Repeat("x", 1<<20-5000)}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var unknown atomic.Int32
		var running sync.WaitGroup
		for range callers {
			running.Go(func() {
				_, err := leader.Inside().Do(ctx, large)
				if !errors.Is(err, context.Canceled) {
					t.Errorf("Do returned %v, want context.Canceled", err)
				}
				if errors.Is(err, raftstore.ErrOutcomeUnknown) {
					unknown.Add(1)
				}
			})
		}
		synctest.Wait()
		if held := leader.Store().Waiting() + leader.Store().UnderWay(); held != fitting {
			t.Errorf("the node holds %d commands of 1 MiB, want %d", held, fitting)
		}
		cancel()
		running.Wait()
		leader.Disk.Heal()
		c.Until("the entries in flight to be applied", func() bool { return leader.Store().UnderWay() == 0 })
		if executed := len(readJournal(t, leader.Inside())) - 1; executed != 2 || unknown.Load() != 2 {
			t.Errorf("%d commands were executed and %d had an unknown outcome, want only the two in flight", executed, unknown.Load())
		}
	})
}

func TestAFollowerDoesNotSendFarMoreThanItHasApplied(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		const commands, window = 40_000, 16_384
		var slowNode atomic.Value
		var applied atomic.Int64
		c := storetest.Replicate(t, (*journal).write, storetest.Options{Tune: func(cfg *raftstore.Config) {
			id := cfg.NodeID
			cfg.Hooks.AfterApply, cfg.Hooks.Inspect = nil, nil
			cfg.Hooks.BeforeApply = func(raftstore.Entry) {
				if slowNode.Load() == id {
					applied.Add(1)
					time.Sleep(time.Millisecond)
				}
			}
		}})
		sender := c.Others(c.Leader())[0]
		c.Applied()
		slowNode.Store(sender.ID)
		_, err := sender.Inside().DoAll(t.Context(), numberedLines(commands))
		assert.ErrorIs(t, "DoAll", err, nil)
		if behind := commands - applied.Load(); behind > window {
			t.Errorf("the sender has yet to apply %d of its commands, want at most %d", behind, window)
		}
		wantPrefix(t, sender.Inside(), commands)
	})
}

func TestAFollowerThatAppliesNothingStillSends(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		const commands = 40_000
		c := journalCluster(t, 3)
		leader := c.Leader()
		sender := c.Others(leader)[0]
		c.Applied()
		sender.Disk.Hang()
		defer sender.Disk.Heal()
		_, err := sender.Inside().DoAll(t.Context(), numberedLines(commands))
		assert.ErrorIs(t, "DoAll", err, nil)
		wantPrefix(t, leader.Inside(), commands)
	})
}

func TestARefusalDoesNotHideThatDoAllHasStopped(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		lines := numberedLines(10_000)
		lines[0].Number = -1
		node := pacedJournal(t).Leader().Inside()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_ = node.Wait(ctx, func(j *journal) bool { return len(j.Numbers) > raftstore.FirstChunk })
			cancel()
		}()
		outcomes, err := node.DoAll(ctx, lines)
		assert.ErrorIs(t, "the first command", outcomes[0].Err, errNegative)
		assert.ErrorIs(t, "DoAll", err, context.Canceled)
	})
}

// It counts the allocations of the whole process, so it must not run in parallel. The limits cover three nodes.
func TestACommandAllocatesLittleHoweverManyCallersThereAre(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // see inVirtualTime
		const commands = 8192
		const limit = 45 // it needs about 28, and more with the race detector, which empties pools
		c := pacedJournal(t)
		leader := c.Leader()
		for _, load := range []struct {
			node    *storetest.Node[*journalNode]
			callers int
		}{{leader, 512}, {leader, 4096}, {c.Others(leader)[0], 4096}} {
			var before, after runtime.MemStats
			var running sync.WaitGroup
			node := load.node.Inside()
			runtime.ReadMemStats(&before)
			for range load.callers {
				running.Go(func() {
					for range commands / load.callers {
						if _, err := node.Do(t.Context(), clustertest.Line{Number: 1}); err != nil {
							t.Error(err)
						}
					}
				})
			}
			running.Wait()
			c.Applied()
			runtime.ReadMemStats(&after)
			if n := (after.Mallocs - before.Mallocs) / commands; n > limit {
				t.Errorf("with %d callers on %s, a command takes %d allocations, want at most %d", load.callers, load.node.ID, n, limit)
			}
		}
	})
}

// slowSums starts a cluster without hooks, whose syncs take 10 ms.
func slowSums(t *testing.T) *storetest.Cluster[*raftstore.Replicated[int, int, int]] {
	c := storetest.Replicate(t, clustertest.AddToSum, clustertest.LAN(storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Hooks.AfterApply, cfg.Hooks.Inspect = nil, nil
	}}))
	c.Applied()
	for _, n := range c.Nodes {
		n.Disk.Slow(10 * time.Millisecond)
	}
	return c
}

func TestTheCommandsOfForwardedBatchesCountTowardsTheLimitOfAnEntry(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		const calls, perCall = 70, raftstore.FirstChunk
		c := slowSums(t)
		node := c.Others(c.Leader())[0].Inside()
		start := node.AppliedIndex()
		var callers sync.WaitGroup
		for range calls {
			callers.Go(func() { node.DoAll(c.Ctx(), make([]int, perCall)) })
		}
		callers.Wait()
		left := calls * perCall
		for change, err := range node.Watch(c.Ctx(), start) {
			assert.NoError(t, err)
			if len(change.Commands) > 2*proposal.MaxCommands {
				t.Errorf("an entry has %d commands", len(change.Commands))
			}
			left -= len(change.Commands)
			if left == 0 {
				break
			}
		}
	})
}
