package raftstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// outcomesOf returns the outcomes of an entry with one command.
func outcomesOf(refused bool) outcome.List {
	var t outcome.Tracker
	t.Begin(nil)
	t.Add(outcome.Command{Refused: refused})
	list, _ := t.End()
	return list
}

// withRecord starts the node as a Replicated, and records that its last entry had a command that succeeded. It returns
// the record of a member that has refused the command.
func (g *rig) withRecord(led bool) outcome.Record {
	g.openReplicated()
	end := g.node.Position()
	g.applier.outcomes.Add(outcome.Record{Index: end.Index, Term: end.Term, Version: rigVersion, Led: led, Outcomes: outcomesOf(false)})
	return outcome.Record{Index: end.Index, Term: end.Term, Outcomes: outcomesOf(true)}
}

func TestAPublishedRecordThatDiffersIsRefusedOrStopsTheNode(t *testing.T) {
	type verdict struct{ led, accepted, refuses, stops bool }
	eachCase(t, withRig, map[string]verdict{
		"the node has acted on its own record": {led: true, refuses: true},
		"the node's own record yields":         {stops: true},
		"an operator has accepted new logic":   {accepted: true},
	}, func(g *rig, c verdict) {
		theirs := g.withRecord(c.led)
		theirs.Version, theirs.Led = rigVersion-1, true
		g.logic.accepted.Store(c.accepted)
		_, err := g.n2.call("Outcomes", wire.Request{Data: theirs.AppendTo(nil)})
		assert.Equal(g.t, "whether the node stops", errors.Is(g.applier.haltErr(), ErrLogicChanged), c.stops)
		if !c.stops {
			assert.Equal(g.t, "whether the record is refused", err != nil, c.refuses)
		}
	})
}

func TestOnlyTheNodeWhoseRecordYieldsStops(t *testing.T) {
	type difference struct {
		version         uint32
		led, ownLed     bool
		snapshot, stops bool
	}
	eachCase(t, withRig, map[string]difference{
		"a newer follower":                   {version: rigVersion + 1},
		"a newer leader":                     {version: rigVersion + 1, led: true, stops: true},
		"an older member":                    {version: rigVersion - 1, stops: true},
		"an older member, after a snapshot":  {version: rigVersion - 1, snapshot: true, stops: true},
		"an older member, and this node led": {version: rigVersion - 1, ownLed: true},
	}, func(g *rig, c difference) {
		theirs := g.withRecord(c.ownLed)
		theirs.Version, theirs.Led = c.version, c.led
		if c.snapshot {
			g.want("the snapshot", g.node.Raft.Snapshot().Error(), nil)
		}
		member := new(recordSource)
		member.version.Store(c.version)
		g.want("the comparison", g.logic.exchange.storeOrReport(member, "n2", theirs, theirs.Index), errRecordsDiffer)
		err := g.applier.haltErr()
		assert.Equal(g.t, "whether the node stops", errors.Is(err, ErrLogicChanged), c.stops)
		assert.Equal(g.t, "whether it asks for a repair", strings.Contains(fmt.Sprint(err), "needs a repair in any case"), c.snapshot)
	})
}

func TestTheRecordOfANewerFollowerDoesNotBindTheNode(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		end := g.node.Position()
		next := outcome.Record{Index: end.Index + 1, Term: end.Term, Version: rigVersion + 1, Outcomes: outcomesOf(true)}
		g.want("receiving it", g.logic.exchange.store(next), nil)
		assert.Equal(g.t, "the last index with a record", g.applier.outcomes.LastIndex(), 0)

		g.applier.outcomes.Add(next) // as before a rollback
		assert.Equal(g.t, "whether it counts", g.logic.exchange.hasRecord(&raft.Log{Index: next.Index, Term: next.Term}), false)
		g.want("a command with another outcome", errOnly(node.Do(g.ctx(), "x")), nil)
		g.want("the reason to stop", g.applier.haltErr(), nil)
	})
}

func TestAllPagesOfAMembersRecordsAreFetched(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{calls: replies{"Outcomes": func(q *wire.Request, r *wire.Reply) {
			record := outcome.Record{Index: q.Index + 1}
			if q.Index == 0 {
				record.Outcomes = make(outcome.List, outcome.PageSize)
			}
			r.Data, r.Index = record.AppendTo(nil), record.Index
		}}})
		var indexes []uint64
		end, err := g.logic.exchange.fetch(g.ctx(), raftnode.Peer{ID: "n2", Addr: "n2"}, wire.Request{}, func(r outcome.Record) error {
			indexes = append(indexes, r.Index)
			return nil
		})
		g.want("fetching", err, nil)
		assert.Elements(g.t, "the records", indexes, []uint64{1, 2})
		assert.Equal(g.t, "their end", end, 2)
	})
}

// The stand-ins say that they record no outcomes.
func TestALeaderDoesNotWaitForVotersThatRecordNoOutcomes(t *testing.T) {
	withRig(t, func(g *rig) {
		record := g.withRecord(false)
		g.play(script{calls: replies{"Outcomes": failsWith(errOtherRelease)}})
		var published atomic.Bool
		go func() { published.Store(g.logic.exchange.publish(record)) }()
		synctest.Wait()
		assert.Equal(g.t, "whether the record counts as published", published.Load(), true)
	})
}

func TestAFollowerKeepsWaitingOnlyForAnOlderLeader(t *testing.T) {
	eachCase(t, withRig, map[string]int{"older": rigVersion - 1, "the same": rigVersion}, func(g *rig, version int) {
		g.openReplicated()
		g.n2.lead()
		hangs := func(*wire.Request, *wire.Reply) { g.hang() }
		g.n2.play(script{calls: replies{"Outcomes": hangs}})
		g.n3.play(script{calls: replies{"Outcomes": func(_ *wire.Request, r *wire.Reply) { r.Index = 200 }}})
		x := &recordExchange{Store: g.Store}
		x.source("n2").version.Store(uint32(version))
		_, waits := x.consult([]raftnode.Peer{{ID: "n2", Addr: "n2"}, {ID: "n3", Addr: "n3"}}, &raft.Log{Index: 100})
		assert.Equal(g.t, "whether it waits", waits, version < rigVersion)
		assert.Equal(g.t, "whether it stops asking for the entry", x.unrecordedUntil >= 100, !waits)
	})
}

func TestAReadDuringAChangeOfLogicWaitsForTheReasonOfTheStop(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		g.applier.typed.Outcomes.Begin(new(outcomesOf(true)))
		g.applier.typed.Outcomes.Add(outcome.Command{})
		read := func(any) { g.t.Error("a reader has seen the state") }
		g.want("an impatient read", node.inner.view(g.within(time.Millisecond), read), context.DeadlineExceeded)
		patient := g.begin(func() error { return node.inner.view(g.ctx(), read) })
		g.applier.halt(fmt.Errorf("%w: in entry 7", ErrLogicChanged))
		g.wantText("a patient read", patient(), "in entry 7")
	})
}

func TestARecordThatArrivesWhileItsEntryIsAppliedIsCompared(t *testing.T) {
	eachCase(t, withRig, map[string]error{"the same": nil, "another": ErrLogicChanged}, func(g *rig, want error) {
		g.openReplicated()
		end := g.node.Position()
		theirs := outcome.Record{Index: end.Index + 1, Term: end.Term, Version: rigVersion, Led: true, Outcomes: outcomesOf(want != nil)}
		g.applier.tracked(&raft.Log{Index: theirs.Index, Term: theirs.Term}, func() any {
			g.applier.outcomes.Add(theirs)
			g.applier.typed.Outcomes.Add(outcome.Command{})
			return nil
		})
		g.want("the reason to stop", g.applier.haltErr(), want)
	})
}

func TestAnUpgradedLeaderPublishesOnlyIfAnotherVersionCouldTakeOver(t *testing.T) {
	withRig(t, func(g *rig) {
		g.play(script{hello: func(h *liveness.Hello) { h.Version = rigVersion - 1 }})
		g.openReplicated()
		const same = rigVersion
		const older, newer = same - 1, same + 1
		for versions, want := range map[[2]uint32]bool{{same, same}: false, {same, older}: true, {same, newer}: false, {newer, newer}: true} {
			x := &recordExchange{Store: g.Store}
			x.source("n2").version.Store(versions[0])
			x.source("n3").version.Store(versions[1])
			assert.Equal(g.t, fmt.Sprint("whether it publishes beside the versions ", versions), x.mustPublish(), want)
		}
	})
}
