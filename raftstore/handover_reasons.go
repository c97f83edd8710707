package raftstore

import "time"

// This file has every reason for which a leader gives way, and the loop that looks for those that no event announces. A
// test keeps the table in DESIGN.md equal to reasons. progress.go finds the stalls, handover_successors.go the nodes that would do
// better, and stepdown.go and handover.go carry out the actions.

// reason is one reason to give leadership away.
type reason struct {
	name     string // completes "because" in the node's log
	evidence string // as DESIGN.md states it
	action   action
	pause    pause
	routine  bool // the evidence is no fault, so the log does not warn
	// successors returns the voters that would do better at the moment, or nil if the evidence is lacking. It runs in each
	// check of a leader, under the rules of progress.go. It is nil if an event or a call supplies the evidence.
	successors func(*progressWatch) []string
	// isProven reports whether it is enough that this many checks in a row have found a successor. If it is nil, one is.
	isProven func(w *progressWatch, streak int) bool
}

// action is what a leader does. The values are the words of DESIGN.md.
type action string

const (
	stepDown         action = "steps down"
	handOver         action = "hands over"
	handOverEligible action = "hands over to a node that can do its work"
)

// pause is how long a node waits before it acts on a reason again. The values are the words of DESIGN.md.
type pause string

const (
	// noPause is for evidence that cannot hold against the successor too, and for requests.
	noPause pause = "none"
	// growingPause is for a fault that all nodes may share, so that leadership would keep moving; see attemptPause.
	growingPause pause = "10 s to 10 min"
	// taskPause passes before RunWhileLeader starts a failed task again, if no other node has taken over.
	taskPause pause = "0.1 to 5 s"
)

// The limits of the pauses.
const (
	minGrowingPause, maxGrowingPause = 10 * time.Second, 10 * time.Minute
	minTaskPause, maxTaskPause       = 100 * time.Millisecond, 5 * time.Second
)

// reasons is the table. If a check finds several reasons, the first one wins.
var reasons = []*reason{
	{
		name:     "it has lost its majority", // raft notices this one by itself
		evidence: "No majority answers its heartbeats for 0.2 s, or it hears of a later term.",
		action:   stepDown, pause: noPause,
	},
	writeFailed,
	{
		name:     "large messages do not reach the other voters; check the network and its MTU",
		evidence: "It has committed nothing for 4 s, and probes show that its links to a majority lose large messages, as with a wrong MTU.",
		action:   stepDown, pause: noPause, successors: (*progressWatch).successorsBeyondStalledLinks,
	},
	{
		name:     "the log does not reach the other voters; check the network and its MTU",
		evidence: "It has committed nothing for 4 s, and its entries keep failing to reach a majority.",
		action:   stepDown, pause: growingPause, successors: (*progressWatch).successorsAfterFailedAppends,
	},
	{
		name:     "it does not apply the entries that other nodes have applied",
		evidence: "It has applied nothing for 4 s, and another voter has finished the same entries four times as fast.",
		action:   stepDown, pause: noPause, successors: (*progressWatch).successorsThatAreAhead, isProven: (*progressWatch).isStuckBehind,
	},
	{
		name: "it is far behind other nodes in applying the log",
		evidence: "It has applied nothing for 10 s since another voter has finished the same entries. " +
			"Or, 4 s after its election, it is still applying the entries of earlier terms.",
		action: stepDown, pause: growingPause, successors: (*progressWatch).successorsThatAreAhead, isProven: (*progressWatch).isFarBehind,
	},
	{
		name:     "its commands make no progress",
		evidence: "Commands have waited for 10 s without any progress, and another voter has nothing left to apply.",
		action:   stepDown, pause: growingPause, successors: (*progressWatch).successorsThatAreIdle,
	},
	{
		name:     "one of its tasks makes no progress",
		evidence: "A step of its own work, such as launching tasks, has taken 10 s without waiting for the log or for Mesos.",
		action:   handOverEligible, pause: growingPause, successors: (*progressWatch).successorsForStalledTask,
	},
	stateDiffers,
	{
		name:     "another node's disk is much faster",
		evidence: "For 3 s, its syncs have taken over 200 ms, and those of a majority of the voters were four times as fast.",
		action:   handOver, pause: growingPause, successors: (*progressWatch).fasterVoters, isProven: (*progressWatch).isSteadilyWorse,
	},
	{
		name: "another node is connected to more members",
		evidence: "For 3 to 5 s, another node has had working links to more voters. " +
			"A link is broken if either end cannot connect, or if it loses large messages.",
		action: handOver, pause: noPause, successors: (*progressWatch).betterConnectedVoters, isProven: (*progressWatch).isSteadilyWorse,
	},
	{
		name:     "a majority of the voters runs another build",
		evidence: "A majority of the voters has been upgraded to another build, and its outcomes match the leader's.",
		action:   handOverEligible, pause: noPause, routine: true, successors: (*progressWatch).successorsOfMajorityBuild,
	},
	betterState, taskFailed, dutyEnded, programAsks, losingVote, stopping, requested,
}

// stateDiffers is looked for in each check, and before a new leader acts.
var stateDiffers = &reason{
	name:     "its state differs from the majority's",
	evidence: "A comparison has found that its state differs from the majority's.",
	action:   handOverEligible, pause: noPause, successors: (*progressWatch).successorsWithMajorityState,
}

// These reasons are announced by an event or a call.
var (
	writeFailed = &reason{
		name: "a write to its log has failed", evidence: "A write to its log fails, or hangs for 1 to 3 s.",
		action: stepDown, pause: noPause,
	}
	betterState = &reason{
		name:     "another node has the last leader's state",
		evidence: "It was elected, but runs another build than the last leader.",
		action:   handOver, pause: noPause,
	}
	taskFailed = &reason{
		name: "one of its tasks has failed", evidence: "A function that was passed to `RunWhileLeader` returns an error.",
		action: handOver, pause: taskPause,
	}
	dutyEnded = &reason{
		name: "it no longer runs what another node does", evidence: "It has closed a backend, or given up other work that only a leader does.",
		action: handOverEligible, pause: noPause,
	}
	programAsks = &reason{
		name:     "its program cannot do its work",
		evidence: "Its program calls `HandOver`, for example because it cannot use Mesos.",
		action:   handOverEligible, pause: noPause,
	}
	losingVote = &reason{
		name: "it is about to lose its vote", evidence: "It is removed, or loses its vote.",
		action: handOver, pause: noPause,
	}
	stopping = &reason{
		name: "it is stopping", evidence: "It is stopped.",
		action: handOver, pause: noPause,
	}
	requested = &reason{
		name: "that was requested", evidence: "An operator transfers leadership, or restores a backup through another node.",
		action: handOver, pause: noPause,
	}
)

// checkReasons looks for the reasons that have successors, and acts on the first one that is proven. If a handover fails,
// it tries the next.
func (w *progressWatch) checkReasons() {
	if !w.node.IsLeader() {
		clear(w.streaks)
		return
	}
	var handovers []func() (done bool)
	for _, r := range reasons {
		successors := w.provenSuccessors(r)
		if len(successors) == 0 || (r.pause == growingPause && !w.pause.tryBegin(w.node.Leadership.View().Term)) {
			continue
		}
		if r.action == stepDown {
			w.campaigner.stepDownAfterStall(r, w.node.Leadership.View().Term)
			return
		}
		handovers = append(handovers, func() bool { return w.succession.handOverToOneOf(r, successors) })
	}
	if len(handovers) > 0 {
		w.node.Background.Go(func() { tryInOrder(handovers) })
	}
}

// tryInOrder calls the attempts until one reports that it is done.
func tryInOrder(attempts []func() (done bool)) {
	for _, attempt := range attempts {
		if attempt() {
			return
		}
	}
}

// provenSuccessors makes one check for r. It returns the successors once there have been some for long enough, and then starts
// to count again.
func (w *progressWatch) provenSuccessors(r *reason) []string {
	// A handover needs a follower with the whole log, so it cannot end a stall of the commits.
	if r.successors == nil || (r.action != stepDown && w.stalls.commits.Load() != nil) {
		return nil
	}
	successors := r.successors(w)
	w.streaks[r]++
	if len(successors) > 0 && r.isProven != nil && !r.isProven(w, w.streaks[r]) {
		return nil
	}
	w.streaks[r] = 0
	return successors
}

// attemptPause implements growingPause for all reasons that have it.
type attemptPause struct {
	length time.Duration // how long to wait before the next attempt to give leadership away
	at     time.Time     // when the latest attempt was made
	term   uint64        // the term of that attempt
}

// pausesUntilReset is how many times the current pause must pass without an attempt for the pause to start over.
const pausesUntilReset = 8

// tryBegin reports whether the leader of a term may try to give leadership away now, and if so, records the attempt. The pause
// doubles as long as attempts follow each other closely. An attempt that has left this node the leader of the same term may be
// repeated at once.
func (p *attemptPause) tryBegin(term uint64) bool {
	waited := time.Since(p.at)
	if term == p.term {
		return true
	}
	if waited < p.length {
		return false
	}
	if waited > pausesUntilReset*p.length { // the latest attempt was long ago, so start over
		p.length = 0
	}
	p.length = min(max(2*p.length, minGrowingPause), maxGrowingPause)
	p.at, p.term = time.Now(), term
	return true
}
