package raftstore

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// successors returns the stand-ins that were told to campaign.
func (g *rig) successors() (ids string) {
	synctest.Wait()
	for _, p := range []*standIn{g.n2, g.n3} {
		if p.count("TimeoutNow") > 0 {
			ids += p.ID
		}
	}
	return ids
}

func TestAHandoverToAnUnfitNodeHoldsUpNoCommand(t *testing.T) {
	eachCase(t, asLeader, map[string]func(g *rig){
		"it lags": func(g *rig) {
			g.n2.play(storesAfter(g.hang))
			g.want("a command", g.do("x"), nil)
		},
		"it has the log, but refuses appends": func(g *rig) {
			g.n2.play(refusesEmptyAppends)
			g.want("a command", g.do("x"), nil)
			time.Sleep(LAN.Heartbeat)
		},
		"it has just died": func(g *rig) { g.n2.die() },
		"it has no vote":   func(g *rig) { g.want("taking its vote", g.Join(g.ctx(), g.n2.Peer, false), nil) },
	}, func(g *rig, fault func(*rig)) {
		fault(g)
		synctest.Wait()
		handover := g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		g.want("a command during the handover", g.do("y"), nil)
		if g.statusOf("n2").Voter {
			g.wantText("the handover", handover(), "does not respond or lacks log entries")
		} else {
			g.wantText("the handover", handover(), "has no vote")
		}
	})
}

func TestHandOverDoesNotDeposeTheNextLeader(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{calls: replies{"Able": repliesSlowly}})
		handover := g.begin(func() error { return g.HandOver(g.ctx()) })
		g.n3.lead()
		g.want("HandOver", handover(), ErrNotLeader)
	})
}

func TestANodeThatAppliesNothingIsNotAbleToLead(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Hooks.BeforeApply = func(Entry) { g.hang() }
		g.open()
		g.awaitOffice()
		g.n2.lead()
		g.n2.replicate(raft.Log{Data: []byte("x")})
		g.n2.commit()
		g.until("it to notice", func() bool { return !g.statusOf("n1").Healthy })
		g.wantText("its answer", errOnly(g.n2.call("Able", peerrpc.Request{})), "has applied no command")
	})
}

func TestALeaderWhoseTaskFailsHandsOver(t *testing.T) {
	asLeader(t, func(g *rig) {
		err := g.RunWhileLeader(g.within(LAN.Heartbeat), func(context.Context, uint64) error {
			time.Sleep(time.Millisecond)
			return errors.New("not today")
		})
		g.want("RunWhileLeader", err, context.DeadlineExceeded)
		g.must(g.successors() != "", "it stays in office")
	})
}

// The entry that begins a new epoch is refused during a handover.
func TestALeaderServesAgainIfItsFirstEntryIsRefused(t *testing.T) {
	asLeader(t, func(g *rig) {
		handover := g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		g.node.Leadership.RenewEpoch()
		g.want("a command during the handover", g.do("x"), ErrNotLeader)
		g.want("the handover", handover(), ErrNotTransferred)
		g.want("a read", g.read(), nil)
	})
}

func TestALeaderWhoseDiskFailsNamesTheBestSuccessor(t *testing.T) {
	eachCase(t, asLeader, map[string]func(*peerrpc.Reply){
		"the longer log": func(r *peerrpc.Reply) { r.Index-- },
		"the able one":   func(r *peerrpc.Reply) { r.CannotLead = "no route" },
		"the sound disk": func(r *peerrpc.Reply) { r.Detail = errs.CannotWritePrefix },
	}, func(g *rig, worse func(*peerrpc.Reply)) {
		g.n2.play(reports(worse))
		g.n3.play(script{calls: replies{"Position": repliesSlowly}})
		g.diskFull.Store(true)
		g.want("a command", g.do("x"), ErrOutcomeUnknown)
		time.Sleep(LAN.Heartbeat / 2)
		g.must(g.successors() == "n3", "it has handed over to %q, want n3", g.successors())
	})
}

// Stand-ins don't connect to the leader, so it could serve only itself.
func TestALeaderThatNobodyReachesYieldsToANodeThatCanDoBetter(t *testing.T) {
	type rival struct {
		reply                peerrpc.Reply
		unable, leaderUnable bool
		want                 string
	}
	eachCase(t, asLeader, map[string]rival{
		"better":           {reply: peerrpc.Reply{Reach: 2}, want: "n3"},
		"no better":        {reply: peerrpc.Reply{Reach: 1}},
		"unhealthy":        {reply: peerrpc.Reply{Reach: 2, Detail: errs.CannotWritePrefix}},
		"unable":           {reply: peerrpc.Reply{Reach: 2}, unable: true},
		"neither one able": {reply: peerrpc.Reply{Reach: 2}, unable: true, leaderUnable: true, want: "n3"},
	}, func(g *rig, c rival) {
		s := reports(func(r *peerrpc.Reply) { r.Reach, r.Detail = c.reply.Reach, c.reply.Detail })
		if c.unable {
			s.calls["Able"] = failsWith(syscall.EHOSTUNREACH)
		}
		if c.leaderUnable {
			g.AddDuty(Duty{Name: "work", Able: func(context.Context) error { return syscall.EHOSTUNREACH }})
		}
		g.n3.play(s)
		time.Sleep(4 * liveness.EchoInterval)
		g.must(g.successors() == c.want, "it has handed over to %q, want %q", g.successors(), c.want)
	})
}

func TestAHandoverThatHasFailedHoldsUpNoCommand(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{timeoutNow: g.hang})
		g.want("the handover", g.Transfer(g.ctx(), "n2"), ErrNotTransferred)
		g.want("the next command", g.do("x"), nil)
	})
}

func TestAHandoverLetsTheCommandsInFlightFinish(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.syncTime.Store(int64(20 * time.Millisecond))
		command := g.begin(func() error { return g.do("x") })
		g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		time.Sleep(10 * time.Millisecond)
		g.must(g.successors() == "", "it has told %s to campaign, which leaves the command with an unknown outcome", g.successors())
		g.wantText("a second handover", g.Transfer(g.ctx(), "n3"), "in progress")
		g.want("the command", command(), nil)
		g.until("n2 to be told", func() bool { return g.successors() == "n2" })
	})
}

func TestANodeDefersToAnotherOnlyUntilADeadline(t *testing.T) {
	const canvassing, leading = 5, 6 // see package election
	eachCase(t, asLeader, map[string]int{"a candidate": canvassing, "a leader": leading}, func(g *rig, stage int) {
		g.n2.play(reports(func(r *peerrpc.Reply) { r.Stage, r.LedTerm = stage, 1000 }))
		g.open()
		time.Sleep(5 * LAN.Heartbeat)
		g.must(!g.IsLeader(), "it has not deferred at all")
		time.Sleep(10 * LAN.Heartbeat)
		g.must(g.IsLeader(), "it still defers to a node from which no leader has come")
	})
}

func TestCallsThatAreAnsweredLateHaveNotStalled(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n2.play(reports(func(*peerrpc.Reply) { time.Sleep(2 * liveness.EchoInterval) }))
		time.Sleep(10 * liveness.EchoInterval)
		r, err := g.n3.call("Position", peerrpc.Request{})
		g.want("a poll", err, nil)
		g.must(len(r.Stalled) == 0, "it says that its calls to %v stall", r.Stalled)
	})
}

// The stand-ins answer probes, and look sound.
func TestAttemptsToGiveWayBackOffIfNoFaultCanBeFound(t *testing.T) {
	asLeader(t, func(g *rig) {
		term := g.Status().Term
		g.play(storesAfter(g.hang))
		g.want("a command", g.do("x"), ErrOutcomeUnknown)
		time.Sleep(3 * time.Minute)
		elections := g.Status().Term - term
		g.must(elections >= 3 && elections <= 6, "there were %d elections in three minutes, want 3 to 6", elections)
	})
}

func TestOneSlowDiskDoesNotDelayTheElectionsOfAFastMajority(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n3.play(reports(func(r *peerrpc.Reply) { r.SyncTime = 2 * time.Second }))
		time.Sleep(2 * liveness.EchoInterval)
		g.must(g.ElectionTimeout() < 3*time.Second, "beside a fast majority, the election timeout is %v", g.ElectionTimeout())
		g.n2.die()
		time.Sleep(15 * time.Second)
		g.must(g.ElectionTimeout() > 15*time.Second, "if the slow disk is needed, the election timeout is %v", g.ElectionTimeout())
	})
}

func TestACandidateAsksAgainForAVoteThatDidNotArrive(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.play(reports(func(r *peerrpc.Reply) { r.SyncTime = time.Second })) // so that the election timeout is long
		time.Sleep(2 * liveness.EchoInterval)
		g.n2.die()
		g.n3.die()
		g.until("it to step down", func() bool { return !g.IsLeader() })
		term := g.Status().Term + 1
		g.want("campaigning", g.campaigner.campaign(), nil)
		time.Sleep(2 * time.Second)
		back := g.addStandIn("n2")
		back.play(script{abstains: true})
		g.until("it to win", g.IsLeader)
		g.must(g.Status().Term == term, "it has won term %d, want %d", g.Status().Term, term)
	})
}

func TestALeaderLooksAtEachCandidateForOneThatIsAble(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n3.play(script{calls: replies{"Able": repliesSlowly}})
		for _, unable := range (replies{"fails": failsWith(syscall.EHOSTUNREACH), "hangs": func(*peerrpc.Request, *peerrpc.Reply) { g.hang() }}) {
			g.n2.play(script{calls: replies{"Able": unable}})
			id, err := g.succession.firstEligible(g.within(time.Second), []string{"n2", "n3"}, handOver)
			g.must(id == "n3" && err == nil, "it has chosen %s (%v), want n3", id, err)
		}
	})
}

func TestASlowProbeOfADistantNodeRaisesNoAlarm(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	asLeader(t, func(g *rig) {
		g.n2.play(script{calls: replies{"Position": func(q *peerrpc.Request, r *peerrpc.Reply) {
			r.Stalled = []string{"n3"} // which makes the node probe
			time.Sleep(roundTrip)
			if len(q.Data) > 0 {
				time.Sleep(6 * roundTrip)
			}
		}}})
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			g.must(g.statusOf("n2").Healthy, "n2 is reported with the problem %q", g.statusOf("n2").Problem)
		}
	})
}

func TestAfterAFailedHandoverTheLeaderTriesAnotherCandidate(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{timeoutNow: g.hang}) // it answers first that it is able, but never campaigns
		g.n3.play(script{calls: replies{"Able": repliesSlowly}})
		for range 2 {
			g.succession.handOverToOneOf(requested, []string{"n2", "n3"})
			time.Sleep(3 * time.Second)
		}
		g.must(g.n3.count("TimeoutNow") > 0, "n2 was asked to campaign %d times and n3 never, want both", g.n2.count("TimeoutNow"))
	})
}

// reportsFit is the script of a node that says that it has caught up, and has these duties.
func reportsFit(duties ...string) script {
	return reports(func(r *peerrpc.Reply) { r.Fitness = &peerrpc.Fitness{Duties: duties} })
}

func TestTheLeaderChoosesTheSuccessorThatServesBest(t *testing.T) {
	eachCase(t, asLeader, map[string]func(g *rig){
		"the other's state differs": func(g *rig) {
			g.findings.mu.Lock()
			defer g.findings.mu.Unlock()
			g.findings.problems = map[string]string{"n2": "its state differs"}
		},
		"the other reports no duties": func(g *rig) {
			g.AddDuty(Duty{Name: "work", Fit: func(context.Context) error { return nil }})
			g.n3.play(reportsFit("work"))
			time.Sleep(2 * liveness.EchoInterval)
		},
		"the only eligible one lags": func(g *rig) {
			lags := reportsFit()
			lags.append = storesAfter(g.hang).append
			g.n2.play(lags)
			g.n3.play(reports(func(r *peerrpc.Reply) { r.Fitness, r.CannotLead = new(peerrpc.Fitness), "no route" }))
			g.CheckMembers(g.ctx())
			g.want("a command", g.do("x"), nil)
		},
	}, func(g *rig, prepare func(*rig)) {
		g.until("both to be fit", func() bool { return g.statusOf("n2").CannotLead+g.statusOf("n3").CannotLead == "" })
		prepare(g)
		to, err := g.succession.awaitSuccessor(g.ctx(), "")
		g.want("looking for a successor", err, nil)
		assert.Equal(g.t, "the successor", string(to.ID), "n3")
	})
}

func TestAHandoverEndsIfTheSuccessorFallsBehindAfterItWasChosen(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(storesAfter(g.hang))
		g.want("a command", g.do("x"), nil)
		handover := g.begin(func() error { return g.succession.transferTo(raft.Server{ID: "n2", Address: "n2"}) })
		time.Sleep(2 * g.election.Timeout())
		g.want("the next command", g.do("y"), nil)
		g.want("the handover", handover(), errTransferTimeout)
	})
}

func TestEachCandidateIsTriedAgainOnceAllHaveFailed(t *testing.T) {
	l := succession{failedTargets: []string{"n2", "n4", "n3"}}
	assert.Elements(t, "the candidates", l.untried([]string{"n2", "n3"}), []string{"n2", "n3"})
	assert.Elements(t, "those that still count as failed", l.failedTargets, []string{"n4"})
}

func TestAFailedAttemptToGiveWayMayBeRepeatedAtOnce(t *testing.T) {
	var pause attemptPause
	for range 3 {
		assert.Equal(t, "whether it may try in the same term", pause.tryBegin(7), true)
	}
	assert.Equal(t, "whether it may try in its next term", pause.tryBegin(9), false)
}

func TestAHandoverFromAnUnknownLeaderIsNotTakenForASuccess(t *testing.T) {
	asLeader(t, func(g *rig) {
		assert.Equal(g.t, "whether leadership has moved", g.succession.leadershipMoved("", ""), false)
	})
}

func TestALeaderOfALaterTermIgnoresAnEarlierStall(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.stalls.commits.Store(&stall{problem: "a later stall"})
		g.campaigner.stepDownAfterStall(writeFailed, g.Status().Term-1)
		assert.Contains(g.t, g.statusOf("n1").Problem, "a later stall")
		assert.Equal(g.t, "the successors", g.successors(), "")
	})
}

func TestAFormerLeaderCampaignsAgainOnlyIfNoOtherElectionHasBegun(t *testing.T) {
	asFollower(t, func(g *rig) {
		term := g.Status().Term
		g.want("campaigning", g.campaigner.campaignAgain(term-1), nil)
		synctest.Wait()
		assert.Equal(g.t, "the term", g.Status().Term, term)
	})
}

func TestASlowLeaderMakesWayOnlyForAFastVoterThatReachesAMajority(t *testing.T) {
	withRig(t, func(g *rig) {
		const slow = 300 * time.Millisecond
		n4, n5 := g.addStandIn("n4"), g.addStandIn("n5")
		g.config.Peers = append(g.config.Peers, n4.Peer, n5.Peer)
		g.open()
		g.awaitOffice()
		g.until("five voters", func() bool { return len(g.node.Voters()) == 5 })
		g.n2.lead()
		g.n2.play(reports(func(r *peerrpc.Reply) { r.Reach = 5 }))
		g.n3.play(reports(func(r *peerrpc.Reply) { r.Reach = 3 }))
		n4.play(reports(func(r *peerrpc.Reply) { r.Reach = 2 }))
		n5.play(reports(func(r *peerrpc.Reply) { r.Reach, r.SyncTime = 5, slow }))
		g.syncTime.Store(int64(slow))
		for range 5 {
			g.n2.replicate(raft.Log{})
		}
		g.CheckMembers(g.ctx())
		assert.Elements(g.t, "the successors", g.watch.fasterVoters(), []string{"n2", "n3"})
	})
}
