package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestACallerThatGivesUpLearnsWhetherItsCommandMayStillRun(t *testing.T) {
	asLeader(t, func(g *rig) {
		wait, release := g.barrier()
		g.play(storesAfter(wait))
		g.want("a command in the log", errOnly(g.Propose(g.within(time.Millisecond), []byte("a"))), ErrOutcomeUnknown)
		g.want("a command in the queue", errOnly(g.Propose(g.within(time.Millisecond), []byte("b"))), ErrNoLeader)
		release()
		g.want("the next command", g.do("c"), nil)
		g.wantState("ac")
	})
}

func TestWhatADeposedLeaderHasInItsLogHasAnUnknownOutcome(t *testing.T) {
	eachCase(t, asLeader, map[string]func(g *rig) error{
		"its own command":     func(g *rig) error { return g.do("x") },
		"a forwarded command": func(g *rig) error { return errOnly(g.n3.call("Propose", peerrpc.Request{Data: []byte("x")})) },
		"a removal":           func(g *rig) error { return errOnly(g.n2.call("Remove", peerrpc.Request{PeerID: "n3"})) },
		"a join":              func(g *rig) error { return g.Join(g.ctx(), g.addStandIn("n4").Peer, true) },
		"a change of a vote":  func(g *rig) error { return g.Join(g.ctx(), g.n3.Peer, false) },
	}, func(g *rig, call func(*rig) error) {
		g.play(storesAfter(g.hang))
		result := g.begin(func() error { return call(g) })
		g.n2.lead()
		g.want("the call", result(), ErrOutcomeUnknown)
	})
}

func TestAFollowerPassesOnWhetherTheLeaderMayHaveExecutedACommand(t *testing.T) {
	asFollower(t, func(g *rig) {
		for i, c := range []struct {
			name   string
			leader func(*peerrpc.Request, *peerrpc.Reply)
			want   error
		}{
			{"it was deposed before", failsWith(&NotLeaderError{}), ErrNotLeader},
			{"it was deposed meanwhile", failsWith(errs.OutcomeUnknown(&NotLeaderError{})), ErrOutcomeUnknown},
			{"it was closed before", failsWith(ErrClosed), ErrNoLeader},
			{"it was closed meanwhile", failsWith(errs.OutcomeUnknown(ErrClosed)), ErrOutcomeUnknown},
			{"it was removed", failsWith(ErrRemoved), ErrNoLeader},
			{"it has lost its data", failsWith(ErrNotAdmitted), ErrNoLeader},
			{"the connection breaks", func(*peerrpc.Request, *peerrpc.Reply) { g.n2.hangUp() }, ErrOutcomeUnknown},
		} {
			g.n2.play(script{calls: replies{"Propose": c.leader}})
			g.want(c.name, g.do("x"), c.want)
			g.must(g.n2.count("Propose") == i+1, "%s: the command was not sent exactly once", c.name)
		}
	})
}

func TestAForwardedCommandDoesNotWaitForALeaderThatWasReplaced(t *testing.T) {
	eachCase(t, asFollower, map[string]error{"connected": ErrOutcomeUnknown, "not connected": ErrNoLeader}, func(g *rig, want error) {
		g.n2.play(script{
			connect: func() error {
				g.hang()
				return nil
			},
			calls: replies{"Propose": func(*peerrpc.Request, *peerrpc.Reply) { g.hang() }},
		})
		if errors.Is(want, ErrNoLeader) {
			g.n2.hangUp()
			synctest.Wait()
		}
		g.want("a caller that gives up", errOnly(g.Propose(g.within(time.Millisecond), []byte("x"))), want)
		began := time.Now()
		result := g.begin(func() error { return g.do("y") })
		g.n3.lead()
		g.want("a caller that waits", result(), want)
		g.must(time.Since(began) < LAN.Heartbeat, "it waited for %v", time.Since(began))
	})
}

func TestTheDecisionsOfAFormerLeaderAreNotForwarded(t *testing.T) {
	asFollower(t, func(g *rig) { g.want("ProposeLocal", errOnly(g.ProposeLocal(g.ctx(), []byte("x"))), ErrNotLeader) })
}

// doMany proposes so many commands at once that some have to wait, and could then travel together.
func (g *rig) doMany() (err error) {
	var results []func() error
	for range maxForwardedCalls + 2 {
		results = append(results, g.begin(func() error { return g.do("x") }))
	}
	for _, result := range results {
		err = errors.Join(err, result())
	}
	return err
}

func repliesSlowly(*peerrpc.Request, *peerrpc.Reply) { time.Sleep(time.Millisecond) }

func TestAnIncompleteListOfCommandsOrResultsIsNotUsed(t *testing.T) {
	asLeader(t, func(g *rig) {
		list := proposal.EncodeList([][]byte{[]byte("a"), []byte("b")})
		for _, data := range [][]byte{nil, list[:len(list)-1]} {
			g.wantText("incomplete commands", errOnly(g.n2.call("ProposeBatch", peerrpc.Request{Data: data})), "incomplete")
		}
		g.wantState("")
		g.n2.lead()
		g.n2.play(script{calls: replies{"Propose": repliesSlowly}}) // its reply to a batch has no results
		g.want("incomplete results", g.doMany(), ErrOutcomeUnknown)
	})
}

func TestACommandWithAStampFromBeforeARestoreIsNotExecutedAfterIt(t *testing.T) {
	asLeader(t, func(g *rig) {
		var archive bytes.Buffer
		g.want("the backup", g.SaveSnapshot(g.ctx(), &archive), nil)
		wait, release := g.barrier()
		g.machine.onStamp = wait
		result := g.begin(func() error { return g.do("x") })
		g.want("the restore", g.RestoreSnapshot(g.ctx(), &archive), nil)
		release()
		g.want("the command", result(), ErrNoLeader)
		g.wantState("")
	})
}

func TestACommandWaitsForTheEndOfARestore(t *testing.T) {
	asLeader(t, func(g *rig) {
		var archive bytes.Buffer
		g.want("the backup", g.SaveSnapshot(g.ctx(), &archive), nil)
		g.play(storesAfter(func() { time.Sleep(30 * time.Millisecond) }))
		restored := g.begin(func() error { return g.RestoreSnapshot(g.ctx(), &archive) })
		g.until("the last step of the restore", func() bool { return !g.Status().Ready })
		g.want("the command and the restore", errors.Join(g.do("x"), restored()), nil)
		g.wantState("x")
	})
}

// endsWithEOF is a Transport whose connections report io.EOF, whichever side has closed them.
type endsWithEOF struct{ Transport }

func (t endsWithEOF) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := t.Transport.Dial(ctx, addr)
	return eofConn{conn}, err
}

type eofConn struct{ net.Conn }

func (c eofConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.ErrClosedPipe) {
		err = io.EOF
	}
	return n, err
}

// net/rpc then reports the same error for a call that it has never sent. Repeating this one would execute it twice.
func TestACallIsNotRepeatedIfItsPeerMovesMeanwhile(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Transport = endsWithEOF{g.config.Transport}
		g.open()
		g.awaitOffice()
		g.n2.lead()
		g.n2.play(script{calls: replies{"Propose": func(*peerrpc.Request, *peerrpc.Reply) { g.hang() }}})
		result := g.begin(func() error { return g.do("x") })
		moved := g.addStandInAt(Peer{"n2", "elsewhere"})
		g.want("a call to the new address", errOnly(g.peers.Call(g.ctx(), raftnode.Peer(moved.Peer), "Propose", peerrpc.Request{})), nil)
		err := result()
		g.want("the command", err, ErrOutcomeUnknown)
		g.wantText("the command", err, "has moved")
		g.must(g.n2.count("Propose") == 1, "the command was sent %d times", g.n2.count("Propose"))
	})
}

// The caller's cancellation would not get through a connection that hangs.
func TestTheDeadlineOfACallTravelsWithIt(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.play(storesAfter(g.hang))
		ctx, cancel := context.WithCancel(g.t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err := g.n3.client.Call(ctx, realNode, "Propose", peerrpc.Request{Timeout: time.Millisecond})
		g.wantText("a call to this node", err, "deadline exceeded")

		g.n2.lead()
		g.n2.play(script{calls: replies{"Remove": func(q *peerrpc.Request, r *peerrpc.Reply) {
			setReplyError(r, fmt.Errorf("%v were left", q.Timeout))
		}}})
		g.wantText("a call from this node", g.Remove(g.within(3*time.Second), "n3"), "3s were left")
	})
}

// The leader may know the command, but its sender would not try again after ErrTooOld.
func TestAFormerLeaderDoesNotJudgeAForwardedCommand(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.want("the command", errOnly(g.n3.call("Propose", peerrpc.Request{Data: []byte("?")})), ErrNotLeader)
	})
}
