package raftstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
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

func (fc *fitnessChecker) checkRegularly() {
	for ctx := fc.node.Gate.Ctx; retry.Sleep(ctx, liveness.EchoInterval); {
		fc.checkSelf(ctx, checkEvery, checkAgain)
	}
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

// latestCheck returns nil if the current duties have not been checked.
func (fc *fitnessChecker) latestCheck() *checkResult {
	if latest := fc.fitness.latest.Load(); latest != nil && latest.duties == fc.duties.current() {
		return latest
	}
	return nil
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

// describeFitness returns what this node tells the members that poll it.
func (fc *fitnessChecker) describeFitness() *wire.Fitness {
	duties := fc.duties.current()
	return &wire.Fitness{
		AppliedTerm: fc.applier.appliedTerm.get(), Applied: fc.applier.applied.get(), Offset: fc.applier.metadata.Load().Offset().Add,
		Committed: fc.node.Raft.CommitIndex(), Duties: duties.names, Settings: slices.Concat(fc.settings, duties.settings),
		Notes: fc.notes.all(), Check: fc.describeCheck(), Converted: fc.converter.conversion.done.Load(),
	}
}

func (fc *fitnessChecker) describeCheck() wire.Check {
	latest := fc.latestCheck()
	if latest != nil && latest.outage {
		return wire.Check{Outage: latest.why}
	}
	return wire.Check{Passed: latest != nil && latest.passed}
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

// SetNote tells the other members something about this process, without the log. A node's Config.Fit can then compare
// its setup with theirs. Notes are sent every second, so keep them short. An empty note deletes the topic.
func (s *Store) SetNote(topic, note string) {
	s.notes.mu.Lock()
	defer s.notes.mu.Unlock()
	if s.notes.byTopic == nil {
		s.notes.byTopic = make(map[string]string)
	}
	s.notes.byTopic[topic] = note
	if note == "" {
		delete(s.notes.byTopic, topic)
	}
}

// Note is what another member has passed to SetNote.
type Note struct {
	Text string // empty if this process has received none
	Down bool   // the member does not respond, so Text may be outdated
}

// Notes returns the latest note on a topic from each other voter, by id. CheckMembers fetches the current ones.
func (s *Store) Notes(topic string) map[string]Note {
	out := make(map[string]Note)
	for _, srv := range s.node.Voters() {
		id := string(srv.ID)
		if st, _ := s.liveness.Member(id); st.Eligibility != nil {
			out[id] = Note{Text: st.Eligibility.Notes[topic], Down: !st.Up}
		} else if id != s.cfg.NodeID {
			out[id] = Note{Down: !st.Up}
		}
	}
	return out
}

// notes holds what was passed to SetNote.
type notes struct {
	mu      sync.Mutex
	byTopic map[string]string
}

func (n *notes) all() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.byTopic)
}

// settingsOf returns the settings of a node that should be equal on all.
func settingsOf(c Config) []wire.Setting {
	all := map[string]string{
		"KeyRetention": c.KeyRetention.String(), "MaxKeys": fmt.Sprint(c.MaxKeys),
		"MaxCommandBytes": fmt.Sprint(c.MaxCommandBytes), "MachineName": c.MachineName, "VerifyMarshaled": fmt.Sprint(c.VerifyMarshaled),
	}
	maps.Copy(all, c.Settings)
	return hashSettings("", all)
}

// hashSettings keeps the values from leaving this node, because any of them may be secret.
func hashSettings(duty string, settings map[string]string) (out []wire.Setting) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		sum := sha256.Sum256([]byte(name + "=" + settings[name]))
		out = append(out, wire.Setting{Duty: duty, Name: name, Hash: binary.BigEndian.Uint32(sum[:])})
	}
	return out
}

// comparedSettings holds until this node's duties change, or a member reports again.
type comparedSettings struct {
	duties  *heldDuties
	reports map[string]*wire.Fitness // of the other members
	odd     map[string]string        // the names of the settings, by member
}

// warnOfSettings adds a warning to each member with a setting that most of those who report theirs don't share.
func (rp *reporter) warnOfSettings(members []Member) {
	duties, reports := rp.duties.current(), make(map[string]*wire.Fitness)
	for _, m := range members {
		if st, _ := rp.liveness.Member(m.ID); st.Up && st.Eligibility != nil {
			reports[m.ID] = st.Eligibility
		}
	}
	c := rp.compared.Load()
	if c == nil || c.duties != duties || !maps.Equal(c.reports, reports) {
		c = &comparedSettings{duties: duties, reports: maps.Clone(reports), odd: make(map[string]string)}
		reports[rp.cfg.NodeID] = rp.checker.describeFitness()
		for id, report := range reports {
			c.odd[id] = strings.Join(oddSettings(report, reports), ", ")
		}
		rp.compared.Store(c)
	}
	for i, m := range members {
		if names := c.odd[m.ID]; names != "" {
			members[i].warn("it differs from other nodes in settings that should be equal: " + names)
		}
	}
}

// oddSettings returns the settings in which own differs from at least half of all. Those of a duty are only compared
// among the nodes that have it.
func oddSettings(own *wire.Fitness, all map[string]*wire.Fitness) (names []string) {
	has := func(f *wire.Fitness, duty string) bool { return duty == "" || slices.Contains(f.Duties, duty) }
	dissent := make(map[wire.Setting]int)
	for _, other := range all {
		for _, key := range differingSettings(own.Settings, other.Settings) {
			if has(own, key.Duty) && has(other, key.Duty) {
				dissent[key]++
			}
		}
	}
	for key, against := range dissent {
		compared := 0
		for _, f := range all {
			if has(f, key.Duty) {
				compared++
			}
		}
		if 2*against >= compared {
			names = append(names, strings.TrimSuffix(key.Name+" of "+key.Duty, " of "))
		}
	}
	slices.Sort(names)
	return names
}

// differingSettings returns, without their hashes, the settings that a and b don't have in common.
func differingSettings(a, b []wire.Setting) []wire.Setting {
	if slices.Equal(a, b) {
		return nil
	}
	count, keys := make(map[wire.Setting]int), make(map[wire.Setting]bool)
	for _, s := range slices.Concat(a, b) {
		count[s]++
	}
	for s, n := range count {
		if n == 1 {
			keys[wire.Setting{Duty: s.Duty, Name: s.Name}] = true
		}
	}
	return slices.Collect(maps.Keys(keys))
}
