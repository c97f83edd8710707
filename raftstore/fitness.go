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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// fitnessChecker finds out whether this node could lead.
type fitnessChecker struct {
	*Store
	fitness fitness
}

// One check says whether a node could lead: it keeps up with the log, and Config.Fit and its duties agree. A leader that
// looks for a successor has the others run it. Each node also runs it regularly, and reports the result to those that poll it.

const (
	// The pauses after a check that has passed, and after one that has failed.
	checkEvery, checkAgain = 10 * time.Second, 2 * time.Second
	// checkValid is for how long CheckMembers accepts the previous check. It limits the load that clients can cause.
	checkValid = time.Second
	// checkWait is how long CheckMembers waits for the checks. A node may use half of it to catch up.
	checkWait = 500 * time.Millisecond
)

// ErrOutage marks an error of Config.Fit or Duty.Fit that only means that another system does not respond. While no
// voter passes its checks, such an error is in Member.Warning instead of Member.IneligibleReason, because no node is to blame.
var ErrOutage = errors.New("there is an outage")

// fitness is what this node knows about its own ability to lead.
type fitness struct {
	latest   atomic.Pointer[checkResult] // nil before the first check
	checking longlock.Mutex

	mu     sync.Mutex
	pace   liveness.CatchUpTracker
	leader <-chan struct{} // the connection to the leader for which pace holds
}

// checkResult is what Config.Fit and the duties have said.
type checkResult struct {
	at     time.Time
	duties *heldDuties
	why    string
	outage bool // why is an ErrOutage
	passed bool // there was something to check, and why is empty
}

// Able returns an error if this node could not lead.
func (v *service) Able(q *wire.Request, r *wire.Reply) error {
	r.Duties = len(q.Duties)
	return v.run(q, r, func(ctx context.Context) error {
		if q.Fitness {
			v.s.checker.checkSelf(ctx, checkValid, checkValid)
			return nil
		}
		return v.s.checker.able(ctx, q.Duties)
	})
}

// able returns nil if this node could lead with these duties.
func (fc *fitnessChecker) able(ctx context.Context, duties []string) error {
	if fc.succession.defersCandidacy() {
		return errDefers
	}
	if why := fc.awaitLog(ctx); why != "" {
		return errors.New(why)
	}
	ctx, cancel := context.WithTimeout(ctx, ableLimit)
	defer cancel()
	if err := fc.duties.able(ctx, duties); err != nil {
		return err
	}
	return firstError(ctx, fc.cfg.Able, fc.cfg.Fit)
}

// runChecks calls Config.Fit and each Duty.Fit. An outage does not hide another error.
func (fc *fitnessChecker) runChecks(ctx context.Context) *checkResult {
	ctx, cancel := context.WithTimeout(ctx, ableLimit)
	defer cancel()
	result := &checkResult{at: time.Now(), duties: fc.duties.current()}
	all := append(result.duties.unfinished(), &Duty{Fit: fc.cfg.Fit})
	all = slices.DeleteFunc(all, func(d *Duty) bool { return d.Fit == nil })
	outages := make([]error, len(all))
	var g errgroup.Group
	g.SetLimit(dutiesAtOnce)
	for i, d := range all {
		g.Go(func() error {
			err := d.Fit(ctx)
			if errors.Is(err, ErrOutage) {
				outages[i], err = err, nil
			}
			return err
		})
	}
	fault := g.Wait()
	if err := cmp.Or(fault, cmp.Or(outages...)); err != nil {
		result.why, result.outage = strings.ReplaceAll(err.Error(), "\n", "; "), fault == nil
	}
	result.passed = result.why == "" && len(all) > 0
	return result
}

// excuseOutage turns an ErrOutage into a warning, unless a voter is known not to share it.
func (fc *fitnessChecker) excuseOutage(members []Member) {
	outages := make([]string, len(members))
	for i, m := range members {
		var c wire.Check
		if m.ID == fc.cfg.NodeID {
			c = fc.describeCheck()
		} else if st, _ := fc.liveness.Member(m.ID); st.Up && st.Eligibility != nil {
			c = st.Eligibility.Check
		}
		if m.Voter && c.Passed {
			return
		}
		outages[i] = c.Outage
	}
	for i, outage := range outages {
		if m := &members[i]; outage != "" && m.CannotLead == outage {
			m.CannotLead = ""
			m.warn(outage)
		}
	}
}

func (fc *fitnessChecker) describeCheck() wire.Check {
	latest := fc.latestCheck()
	if latest != nil && latest.outage {
		return wire.Check{Outage: latest.why}
	}
	return wire.Check{Passed: latest != nil && latest.passed}
}

// behind returns "" if this process has applied what was committed, and keeps up.
func (fc *fitnessChecker) behind() string {
	// A follower's own commit index ends with the entries that it has received, so it needs the leader's.
	id := fc.LeaderID()
	leader, _ := fc.liveness.Member(id)
	committed, known := leader.CommitIndex()
	// A new leader learns what is committed with the first entry of its term.
	known = (known || id == fc.cfg.NodeID) && fc.applier.appliedTerm.get() >= fc.node.Raft.CurrentTerm()

	f := &fc.fitness
	f.mu.Lock()
	defer f.mu.Unlock()
	if via := leader.ConnectionToken(); via != nil && via != f.leader { // it may have missed any number of entries
		f.pace, f.leader = liveness.CatchUpTracker{}, via
	}
	if known || f.pace.CaughtUp() {
		f.pace.Observe(fc.applier.applied.get(), max(committed, fc.node.Raft.CommitIndex()))
	}
	return cmp.Or(fc.reporter.applyProblem(), f.pace.Problem())
}

// awaitLog is like behind, but waits for a node that has nearly caught up.
func (fc *fitnessChecker) awaitLog(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, checkWait/2)
	defer cancel()
	for {
		if why := fc.behind(); why == "" || !retry.Sleep(ctx, 10*time.Millisecond) {
			return why
		}
	}
}

// cannotLead returns this node's Member.IneligibleReason. It does not block.
func (fc *fitnessChecker) cannotLead() string {
	if fc.exit.begun.Load() {
		return "it is stopping"
	}
	if why := fc.behind(); why != "" {
		return why
	}
	// A node that is about to get its vote counts too, because the others keep its report beyond the promotion.
	if c := fc.applier.metadata.Load(); c != nil && !c.ShouldVote(fc.cfg.NodeID) {
		return ""
	}
	if _, why := fc.duties.yielded(); len(why) > 0 {
		return why[0].Error()
	}
	if latest := fc.latestCheck(); latest != nil {
		return latest.why
	}
	if fc.cfg.Fit == nil && !fc.duties.current().checked {
		return ""
	}
	return "it has yet to check whether it can do the leader's work"
}

// latestCheck returns nil if the current duties have not been checked.
func (fc *fitnessChecker) latestCheck() *checkResult {
	if latest := fc.fitness.latest.Load(); latest != nil && latest.duties == fc.duties.current() {
		return latest
	}
	return nil
}

// checkSelf runs the check, unless it has passed or failed within these times.
func (fc *fitnessChecker) checkSelf(ctx context.Context, passed, failed time.Duration) {
	if fc.awaitLog(ctx) != "" { // the program would judge by an old state
		return
	}
	if fc.fitness.checking.Acquire(ctx) != nil {
		return
	}
	defer fc.fitness.checking.Unlock()
	if latest := fc.latestCheck(); latest != nil {
		if age := time.Since(latest.at); age < failed || (latest.why == "" && age < passed) {
			return
		}
	}
	result := fc.runChecks(ctx)
	deadline, set := ctx.Deadline()
	impatient := ctx.Err() != nil || (set && !time.Now().Before(deadline))
	if result.why == "" || !impatient {
		fc.fitness.latest.Store(result)
	}
}

func (fc *fitnessChecker) checkRegularly() {
	for ctx := fc.node.Gate.Ctx; retry.Sleep(ctx, liveness.EchoInterval); {
		fc.checkSelf(ctx, checkEvery, checkAgain)
	}
}

// CheckMembers has all members check whether they could lead, so that Member.IneligibleReason is one second old instead of ten.
// It returns within a second, and Status keeps the previous result of a member that needs longer.
func (s *Store) CheckMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkWait*3/2)
	defer cancel()
	check, endCheck := context.WithTimeout(ctx, checkWait)
	defer endCheck()
	var all sync.WaitGroup
	for _, srv := range s.node.Servers() {
		p := raftnode.PeerOf(srv)
		if st, _ := s.liveness.Member(p.ID); st.Up {
			all.Go(func() {
				_, _ = s.peers.Call(check, p, "Able", wire.Request{Fitness: true}) // the poll brings the result
				s.liveness.RefreshEligibility(ctx, p.ID)
			})
		}
	}
	if s.node.Gate.Ctx.Err() == nil {
		all.Go(func() { s.checker.checkSelf(check, checkValid, checkValid) })
	}
	waitFor(ctx, stuckLimit, &all) // the program's functions may ignore their context
}
