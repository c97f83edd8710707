package raftstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A node is eligible to lead if it keeps up with the log, and if the program's own checks (Config.Fit and Duty.Fit) pass. A
// leader that looks for a successor has the candidates run these checks on demand. Each node also runs them regularly, and
// reports the result to the members that poll it, for Member.CannotLead.
//
// That report, a peerrpc.Fitness, also carries the node's notes and the hashes of its settings. They are handled in
// settings.go.

// eligibilityChecker finds out whether this node could take over as the leader.
type eligibilityChecker struct {
	cfg        *Config
	node       *raftnode.Node
	peers      *peerrpc.Client
	liveness   *liveness.Monitor
	applier    *applier
	stalls     *stalls
	duties     *duties
	notes      *notes
	exit       *exitState
	campaigner *campaigner
	logic      *logicGuard
	replay     *replayStart
	converter  *converter
	findings   *findings

	settings []peerrpc.Setting // hashes of the settings that should be equal on all nodes
	state    eligibilityState
}

const (
	// The regular checks pause for checkInterval after a success, and for recheckInterval after a failure.
	checkInterval, recheckInterval = 10 * time.Second, 2 * time.Second
	// maxCheckAge is the age up to which CheckMembers reuses the previous result. It limits the load that clients can cause.
	maxCheckAge = time.Second
	// checkTimeout is how long CheckMembers waits for the checks. A node may use half of it to catch up.
	checkTimeout = 500 * time.Millisecond
)

// ErrOutage marks an error of Config.Fit or Duty.Fit that only means that another system does not respond. While no
// voter passes its checks, such an error is in Member.Warning instead of Member.CannotLead, because no node is to blame.
// Its text never changes, because it marks such a warning in the status of any release.
var ErrOutage = errors.New("there is an outage")

// eligibilityState is what this node knows about its own eligibility.
type eligibilityState struct {
	latest   atomic.Pointer[checkResult] // nil before the first check
	checking syncutil.Mutex              // held while checkSelf runs the program's checks

	mu         sync.Mutex // guards the fields below
	catchUp    liveness.CatchUpTracker
	leaderConn <-chan struct{} // identifies the connection to the leader; catchUp starts over with each new one
}

// checkResult is the outcome of one run of the program's checks.
type checkResult struct {
	at     time.Time
	duties *heldDuties // the duties that were checked; the result holds only for those
	reason string      // why a check has failed, or ""
	outage bool        // the only failures were of the kind ErrOutage
	passed bool        // there was something to check, and nothing has failed
}

// CheckMembers has all members check whether they could lead, so that Member.CannotLead is one second old instead of ten.
// It returns within a second, and Status keeps the previous result of a member that needs longer.
func (s *Store) CheckMembers(ctx context.Context) { s.checker.checkMembers(ctx) }

// checkMembers implements CheckMembers.
func (ec *eligibilityChecker) checkMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout*3/2)
	defer cancel()
	checkCtx, cancelCheck := context.WithTimeout(ctx, checkTimeout)
	defer cancelCheck()
	var wg sync.WaitGroup
	for _, srv := range ec.node.Servers() {
		p := raftnode.PeerOf(srv)
		if peer, _ := ec.liveness.Member(p.ID); peer.Up {
			wg.Go(func() {
				_, _ = ec.peers.Call(checkCtx, p, "Able", peerrpc.Request{Fitness: true}) // the poll below fetches the result
				ec.liveness.RefreshEligibility(ctx, p.ID)
			})
		}
	}
	if ec.node.Gate.Ctx.Err() == nil {
		wg.Go(func() { ec.checkSelf(checkCtx, maxCheckAge, maxCheckAge) })
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done(): // the program's functions may ignore their context
	}
}

// Able serves a leader's question whether this node could lead with req.Duties, and fails if it could not. With
// req.Fitness, the call is from CheckMembers instead, and only refreshes the result that this node reports.
func (svc *service) Able(req *peerrpc.Request, reply *peerrpc.Reply) error {
	reply.Duties = len(req.Duties) // tells the caller that this release has considered them
	return svc.run(req, reply, func(ctx context.Context) error {
		if req.Fitness {
			svc.store.checker.checkSelf(ctx, maxCheckAge, maxCheckAge)
			return nil
		}
		return svc.store.checker.checkEligible(ctx, req.Duties)
	})
}

// checkEligible returns nil if this node could lead now with the named duties. It uses no earlier result, and unlike the
// regular checks, it also calls Config.Able and Duty.Able.
func (ec *eligibilityChecker) checkEligible(ctx context.Context, duties []string) error {
	if err := ec.campaigner.deferral(); err != nil {
		return err
	}
	if problem := ec.awaitCatchUp(ctx); problem != "" {
		return errors.New(problem)
	}
	ctx, cancel := context.WithTimeout(ctx, eligibilityTimeout)
	defer cancel()
	if err := ec.duties.check(ctx, duties); err != nil {
		return err
	}
	return firstError(ctx, ec.cfg.Able, ec.cfg.Fit)
}

// checkRegularly keeps the result of the program's checks current, until the node closes.
func (ec *eligibilityChecker) checkRegularly() {
	for ctx := ec.node.Gate.Ctx; retry.Tick(ctx, liveness.EchoInterval); {
		ec.checkSelf(ctx, checkInterval-tickJitter, recheckInterval-tickJitter)
	}
}

// checkSelf runs the program's checks and stores the result. It skips them if the latest result is a success younger than
// maxAgePassed, or a failure younger than maxAgeFailed.
func (ec *eligibilityChecker) checkSelf(ctx context.Context, maxAgePassed, maxAgeFailed time.Duration) {
	if ec.awaitCatchUp(ctx) != "" { // the program's checks would see an outdated state
		return
	}
	if ec.state.checking.Acquire(ctx) != nil {
		return
	}
	defer ec.state.checking.Unlock()
	if latest := ec.latestCheck(); latest != nil {
		if age := time.Since(latest.at); age < maxAgeFailed || (latest.reason == "" && age < maxAgePassed) {
			return
		}
	}
	result := ec.runChecks(ctx)
	// A check that has failed because the caller gave up says nothing about this node.
	deadline, hasDeadline := ctx.Deadline()
	expired := ctx.Err() != nil || (hasDeadline && !time.Now().Before(deadline))
	if result.reason == "" || !expired {
		ec.state.latest.Store(result)
	}
}

// runChecks calls Config.Fit and each Duty.Fit concurrently. An ErrOutage is reported only if there is no other error, so
// that it never hides a fault of this node.
func (ec *eligibilityChecker) runChecks(ctx context.Context) *checkResult {
	ctx, cancel := context.WithTimeout(ctx, eligibilityTimeout)
	defer cancel()
	result := &checkResult{at: time.Now(), duties: ec.duties.current()}
	checks := append(result.duties.unfinished(), &Duty{Fit: ec.cfg.Fit})
	checks = slices.DeleteFunc(checks, func(d *Duty) bool { return d.Fit == nil })
	outages := make([]error, len(checks))
	var g errgroup.Group
	g.SetLimit(maxConcurrentChecks)
	for i, d := range checks {
		g.Go(func() error {
			err := firstError(ctx, d.Fit)
			if errors.Is(err, ErrOutage) {
				outages[i], err = err, nil
			}
			return err
		})
	}
	fault := g.Wait()
	firstOutage := cmp.Or(outages...)
	if err := cmp.Or(fault, firstOutage); err != nil {
		result.reason = strings.ReplaceAll(err.Error(), "\n", "; ")
		result.outage = fault == nil
	}
	result.passed = result.reason == "" && len(checks) > 0
	return result
}

// latestCheck returns the latest result, or nil if the current duties have not been checked yet.
func (ec *eligibilityChecker) latestCheck() *checkResult {
	if latest := ec.state.latest.Load(); latest != nil && latest.duties == ec.duties.current() {
		return latest
	}
	return nil
}

// lagProblem describes how this node lags behind the log. It returns "" if this process has applied what was committed, and
// keeps up. Each call also records the current progress in state.catchUp.
func (ec *eligibilityChecker) lagProblem() string {
	// A follower's own commit index ends with the entries that it has received, so it needs the leader's.
	id := ec.node.ReportedLeader().ID
	leader, _ := ec.liveness.Member(id)
	committed, known := leader.CommitIndex()
	// A new leader learns what is committed with the first entry of its term.
	known = (known || id == ec.node.ID) && ec.applier.appliedTerm.get() >= ec.node.Raft.CurrentTerm()

	state := &ec.state
	state.mu.Lock()
	defer state.mu.Unlock()
	if conn := leader.ConnectionToken(); conn != nil && conn != state.leaderConn { // a new connection: entries may have been missed
		state.catchUp, state.leaderConn = liveness.CatchUpTracker{}, conn
	}
	if known || state.catchUp.CaughtUp() {
		state.catchUp.Observe(ec.applier.applied.get(), max(committed, ec.node.Raft.CommitIndex()))
	}
	return cmp.Or(describeStall(ec.stalls.applier.Load()), state.catchUp.Problem())
}

// awaitCatchUp is like lagProblem, but first gives a node that has nearly caught up a moment to do so.
func (ec *eligibilityChecker) awaitCatchUp(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout/2)
	defer cancel()
	for {
		if problem := ec.lagProblem(); problem == "" || !retry.Sleep(ctx, 10*time.Millisecond) {
			return problem
		}
	}
}

// ineligibleReason returns this node's Member.CannotLead. It goes by the latest check, and does not block.
func (ec *eligibilityChecker) ineligibleReason() string {
	if ec.exit.begun.Load() {
		return "it is stopping"
	}
	if reason := ec.lagProblem(); reason != "" {
		return reason
	}
	// For a permanent non-voter, only the log counts. A node that is about to get its vote is judged as a voter, because
	// the others keep its report beyond the promotion.
	if metadata := ec.applier.metadata.Load(); metadata != nil && !metadata.ShouldVote(ec.node.ID) {
		return ""
	}
	if _, reasons := ec.duties.yielded(); len(reasons) > 0 {
		return reasons[0].Error()
	}
	if latest := ec.latestCheck(); latest != nil {
		return latest.reason
	}
	if ec.cfg.Fit == nil && !ec.duties.current().hasFit {
		return ""
	}
	return "it has yet to check whether it can do the leader's work"
}

// report returns what this node tells the members that poll it.
func (ec *eligibilityChecker) report() *peerrpc.Fitness {
	duties := ec.duties.current()
	var standing *build.Standing
	if ec.applier.traits.switchesBuilds {
		standing = ec.logic.standing()
	}
	return &peerrpc.Fitness{
		AppliedTerm: ec.applier.appliedTerm.get(), Applied: ec.applier.applied.get(), Offset: ec.applier.metadata.Load().Offset().Add,
		Committed: ec.node.Raft.CommitIndex(), Duties: duties.names, Settings: slices.Concat(ec.settings, duties.settings),
		Notes: ec.notes.all(), Check: ec.describeCheck(), Converted: ec.converter.conversion.completedAt.Load(),
		ReplaysFrom: ec.replay.version.Load(), Standing: standing, KnowsDifference: ec.findings.anyDiffers(),
	}
}

// describeCheck returns the latest result of the program's checks, as it appears in the report.
func (ec *eligibilityChecker) describeCheck() peerrpc.Check {
	latest := ec.latestCheck()
	if latest != nil && latest.outage {
		return peerrpc.Check{Outage: latest.reason}
	}
	return peerrpc.Check{Passed: latest != nil && latest.passed}
}

// downgradeOutages moves each member's ErrOutage from CannotLead to Warning. It changes nothing if a voter has passed its
// checks, because that shows that the outage does not affect everyone.
func (ec *eligibilityChecker) downgradeOutages(members []Member) {
	outages := make([]string, len(members))
	for i, m := range members {
		var c peerrpc.Check
		if m.ID == ec.node.ID {
			c = ec.describeCheck()
		} else if peer, _ := ec.liveness.Member(m.ID); peer.Up && peer.Eligibility != nil {
			c = peer.Eligibility.Check
		}
		if m.Voter && c.Passed {
			return
		}
		outages[i] = c.Outage
	}
	for i, outage := range outages {
		if m := &members[i]; isOnlyOutage(m.CannotLead, outage) {
			m.CannotLead = ""
			m.warn(outage)
		}
	}
}

// isOnlyOutage reports whether a member cannot lead only because of the outage that its latest check has found. It compares the texts,
// because the reports do not say which check their reason comes from.
func isOnlyOutage(cannotLead, outage string) bool { return outage != "" && cannotLead == outage }
