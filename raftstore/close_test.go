package raftstore

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestCloseWaitsForRunningCommandsAndLeaderTasks(t *testing.T) {
	asLeader(t, func(g *rig) {
		var ended atomic.Bool
		task := g.begin(func() error {
			return g.RunWhileLeader(g.ctx(), func(ctx context.Context, _ uint64) error {
				<-ctx.Done()
				time.Sleep(time.Second)
				ended.Store(true)
				return nil
			})
		})
		g.play(storesAfter(func() { time.Sleep(time.Second) }))
		command := g.begin(func() error { return g.do("x") })
		g.want("Close", g.Close(g.ctx()), nil)
		g.must(ended.Load(), "the leader task has outlived Close")
		g.want("the command", command(), nil)
		g.want("RunWhileLeader", task(), ErrClosed)
		g.want("Ask", errOnly(g.Ask(g.ctx(), nil)), ErrClosed)
		g.want("Verify", errOnly(g.Verify(g.ctx())), ErrClosed)
		g.want("Remove", g.Remove(g.ctx(), "n2"), ErrClosed)
	})
}

func TestAClosingNodeRefusesNewCallsAndStillFinishesTheOthers(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.play(storesAfter(func() { time.Sleep(time.Second) }))
		command := g.begin(func() error { return g.do("x") })
		closed := g.begin(func() error { return g.Close(g.ctx()) })
		g.want("a forwarded command", errOnly(g.n2.call("Propose", peerrpc.Request{Data: []byte("y")})), ErrNoLeader)
		g.want("a read", g.read(), ErrClosed)
		g.want("VerifyLeader", g.VerifyLeader(g.ctx()), ErrClosed)
		g.want("Verify", errOnly(g.Verify(g.ctx())), ErrClosed)
		g.want("RunWhileLeader", g.RunWhileLeader(g.ctx(), func(context.Context, uint64) error { return nil }), ErrClosed)
		g.want("the command and Close", errors.Join(command(), closed()), nil)
		g.wantState("x")
	})
}

// beginBackup starts a backup that cannot write until finish is called.
func (g *rig) beginBackup() (finish func() error) {
	r, w := io.Pipe()
	g.t.Cleanup(func() { w.Close() })
	saved := g.begin(func() error { return g.SaveSnapshot(g.ctx(), w) })
	return func() error {
		go io.Copy(io.Discard, r)
		return saved()
	}
}

func TestCloseWaitsForARunningBackupAndRefusesNewOnes(t *testing.T) {
	asLeader(t, func(g *rig) {
		finish := g.beginBackup()
		closed := g.begin(func() error { return g.Close(g.ctx()) })
		g.want("another backup", g.SaveSnapshot(g.ctx(), io.Discard), ErrClosed)
		conn, err := g.n2.mux.Dial(g.ctx(), network.KindArchive, "n1", "n1")
		if err == nil {
			defer conn.Close()
			_, err = conn.Read(make([]byte, 1))
		}
		g.must(err != nil, "it sends its state to a member")
		g.must(g.successors() == "", "Close has not waited")
		g.want("the running backup", finish(), nil)
		g.want("Close", closed(), nil)
	})
}

func TestCrashSilencesANodeBeforeItsCallsHaveEnded(t *testing.T) {
	asLeader(t, func(g *rig) {
		finish := g.beginBackup()
		defer finish()
		go g.Crash()
		synctest.Wait()
		g.must(errOnly(g.n2.monitor.Probe(g.ctx(), realNode)) != nil, "it still answers")
	})
}

func TestRunWhileLeaderIsRefusedAsSoonAsCloseHasBegun(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.play(storesAfter(func() { time.Sleep(time.Second) }))
		command := g.begin(func() error { return g.do("x") })
		closing := g.begin(func() error { return g.Close(g.ctx()) })
		err := g.RunWhileLeader(g.ctx(), func(context.Context, uint64) error {
			g.t.Error("a task has started during Close")
			return nil
		})
		g.want("RunWhileLeader", err, ErrClosed)
		g.want("the command", command(), nil)
		g.want("Close", closing(), nil)
	})
}
