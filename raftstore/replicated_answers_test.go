package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// openReplicated starts the node as a Replicated, and waits until it leads.
func (g *rig) openReplicated() *Replicated[int, string, int] {
	node, err := Replicate(g.ctx(), g.config, func(*int, string) (int, error) { return 0, nil })
	g.want("Replicate", err, nil)
	g.Store = node.Store
	g.t.Cleanup(node.Crash)
	g.awaitOffice()
	return node
}

// answersInTurn is the script of a leader that gives each proposal the next answer, which is an error or a text. It repeats the last.
func answersInTurn(answers ...any) script {
	var asked atomic.Int32
	var objected atomic.Bool
	return script{calls: replies{"Propose": func(q *peerrpc.Request, r *peerrpc.Reply) {
		if objected.Load() && typed.CountCommands(q.Data) > 1 { // a leader does not change its mind
			setReplyError(r, errs.ErrCannotBatch)
			return
		}
		switch answer := answers[min(int(asked.Add(1)), len(answers))-1].(type) {
		case error:
			objected.CompareAndSwap(false, errors.Is(answer, errs.ErrCannotBatch))
			setReplyError(r, answer)
		case string:
			r.Data = respondTo(q.Data, 1, answer)
		}
	}}}
}

// respondTo returns the response to a batch at a log index, with the same answer for each command; see internal/typed/FORMAT.md.
func respondTo(batch []byte, index uint64, answer string) []byte {
	response := binary.AppendUvarint([]byte{batch[0]}, index)
	for range typed.CountCommands(batch) {
		response = append(binary.AppendUvarint(response, uint64(len(answer))), answer...)
	}
	return response
}

const (
	answerExecuted  = `{"result":0,"index":1}`
	answerForgotten = `{"forgotten":true,"index":1}`
)

func TestAnOutcomeIsUnknownExactlyIfAnAttemptMayHaveExecutedTheCommand(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		g.n2.lead()
		for name, c := range map[string]struct {
			answers []any
			want    []error
		}{
			"both were in doubt": {[]any{ErrOutcomeUnknown, errs.ErrCannotBatch, answerExecuted, ErrTooLarge}, []error{nil, ErrOutcomeUnknown}},
			"one was in doubt":   {[]any{errs.ErrCannotBatch, ErrOutcomeUnknown, answerExecuted, ErrTooLarge}, []error{nil, ErrTooLarge}},
			"forgotten once":     {[]any{answerForgotten, answerExecuted}, []error{nil}},
			"forgotten twice":    {[]any{answerForgotten, answerForgotten, answerExecuted}, []error{ErrOutcomeUnknown}},
		} {
			g.n2.play(answersInTurn(c.answers...))
			outcomes, _ := node.DoAll(g.ctx(), make([]string, len(c.want)))
			for i, want := range c.want {
				g.want(fmt.Sprint(name, ", command ", i), outcomes[i].Err, want)
			}
		}
		g.n2.play(answersInTurn(ErrOutcomeUnknown, `{"undescribed":true,"index":1}`, answerForgotten, answerExecuted))
		g.want("in doubt, and then asked for its description", errOnly(node.Do(g.ctx(), "")), ErrOutcomeUnknown)
	})
}

func TestCommandsThatAreTooLargeTogetherAreSentSeparately(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		g.n2.lead()
		g.n2.play(answersInTurn(answerExecuted))
		commands := []string{strings.Repeat("x", 2000), strings.Repeat("x", proposal.MaxBytes-1000)}
		g.want("DoAll", errOnly(node.DoAll(g.ctx(), commands)), nil)
		assert.Equal(g.t, "the number of calls", g.n2.count("Propose"), 2)
	})
}

func TestWaitSeesItsNodesCommandsAlthoughTheNodeHasYetToApplyThem(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		look := func() error { return node.Wait(g.within(LAN.Heartbeat), func(*int) bool { return true }) }
		g.want("Wait before the command", look(), nil)
		g.n2.lead()
		next := g.node.Position().Index + 1
		g.n2.play(script{calls: replies{"Propose": func(q *peerrpc.Request,
			r *peerrpc.Reply) {
			r.Data = respondTo(q.Data, next, answerExecuted)
		}}})
		g.want("the command", errOnly(node.Do(g.ctx(), "")), nil)
		g.want("Wait on a state without the command", look(), context.DeadlineExceeded)
	})
}

func TestACommandIsOnlyRenumberedIfItsResponseSaysThatItHasExpired(t *testing.T) {
	for response, want := range map[string]bool{answerForgotten: false, answerExecuted: true, `{"forgotten":true,"index":"x"}`: true} {
		assert.Equal(t, "whether it may have run, given "+response, mayHaveRun(sender.Command{Response: []byte(response)}), want)
	}
}

func TestAnUnreadableResponseLeavesTheOutcomeUnknown(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		g.n2.lead()
		g.n2.play(answersInTurn("{"))
		g.want("Do", errOnly(node.Do(g.ctx(), "x")), ErrOutcomeUnknown)
	})
}

func TestALeaderHasAGroupSplitIfItCannotAcceptOneOfItsCommands(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.MaxCommandBytes = 1000
		machine := g.openReplicated().inner.machine
		var draft typed.Draft
		g.want("encoding", machine.Encode(&draft, new("x"), ""), nil)
		batch := func() []byte {
			return machine.EncodeBatch(typed.EntryHead{SessionID: "w"}, typed.KeyLimits{}, false, 1, func(int) *typed.Draft { return &draft })
		}
		otherTypes := batch()
		id, _ := typed.SchemaOf(otherTypes)
		id[len(id)-1]++
		for name, bad := range map[string][]byte{"unknown types": otherTypes, "too large": make([]byte, 2000)} {
			g.want(name, errOnly(g.proposer.proposeForwarded(g.ctx(), proposal.Commands{batch(), bad})), errs.ErrCannotBatch)
		}
	})
}

func TestACallGoesOnAfterTheLeaderHasRejectedTheLastCommandOfAChunk(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		g.n2.lead()
		g.n2.play(answersInTurn(ErrTooLarge, answerExecuted))
		fillsAChunk := strings.Repeat("x", proposal.MaxBytes*2/3)
		outcomes, _ := node.DoAll(g.ctx(), []string{fillsAChunk, fillsAChunk})
		g.want("the rejected command", outcomes[0].Err, ErrTooLarge)
		g.want("the next one", outcomes[1].Err, nil)
	})
}

func TestABatchThatTheLogCouldNotReadBackIsTooLarge(t *testing.T) {
	withRig(t, func(g *rig) {
		const size = 1 << 16
		g.config.MaxCommandBytes = 2 * size
		machine := g.openReplicated().inner.machine
		var draft typed.Draft
		g.want("encoding", machine.Encode(&draft, new(strings.Repeat("x", size)), ""), nil)
		for count, want := range map[int]error{3: nil, maxFrame / size: ErrTooLarge} {
			batch := machine.EncodeBatch(typed.EntryHead{SessionID: "w"}, typed.KeyLimits{}, false, count, func(int) *typed.Draft { return &draft })
			g.want(fmt.Sprint(count, " commands"), g.proposer.checkSize(batch), want)
		}
	})
}
