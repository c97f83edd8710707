package planner

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file has the order that replaces planQueue's under fsm.Policy.FairShares. The waiting jobs are divided into one
// backlog for each queue and user. In each turn, the backlog that compareTurns puts first launches or claims room for one
// driver or executor, which raises its share. A driver is scheduled in the same way as without shares.
//
// Mesos may offer free room to any application, which takes whatever is unclaimed. So a job whose turn it is claims free
// room at once, unless nobody who comes later could take it. And an application that is passed over suppresses its offers:
// Mesos offers an agent to one framework at a time, so many of them would keep the room from its claimant.

// maxTurnClaims bounds how many launches claim free room in one plan. The rest of the free room is open to all.
const maxTurnClaims = 2000

// shares is the working state of planTurns.
type shares struct {
	total    room.Size // of the cluster
	halfJob  float64   // half the share of the smallest job that is next in a backlog when the plan begins; see perWeight
	queues   map[string]*queueShare
	backlogs map[owner]*backlog
	order    []*queueShare // the queues that have backlogs left, in the order of their turns

	numBacklogs, numApps int    // how many backlogs are left, and how many applications are starting or growing in them
	numClaims            int    // see maxTurnClaims
	holders              []*job // jobs whose claims from the last plan keep their place, and that are not scheduled yet
	unserved             []turn // for each backlog, the first turn in which a job could not start at once

	competition *competition // for fairShareOf; nil until it is needed, and when it is out of date

	// passedOver says, by ID, whose turn it is instead of an application that may launch nothing.
	passedOver map[string]string
}

// LastHeld says when the queues and users that have jobs last held any room or, if that is later, began to wait. It is in
// log time. Of those that hold nothing, the earliest goes first. Otherwise, nobody would take turns if only one job fits at a time.
type LastHeld struct {
	queues map[string]int64
	owners map[owner]int64
}

// queueShare is a queue during planTurns.
type queueShare struct {
	weight     float64
	lastHeldMs int64      // see LastHeld
	held       room.Size  // including what the plan has launched and claimed
	order      []*backlog // those that have jobs left, in the order of their turns
}

// backlog has the waiting jobs of one owner. Its first executors go before its drivers, and those before its further executors.
type backlog struct {
	owner
	parent     *queueShare
	held       room.Size // as in queueShare
	lastHeldMs int64
	competes   bool // it has jobs that have yet to have their turn, or one that has lacked room on the agents in its turn

	starting []*job        // the applications for which startsInTurn holds, longest wait first
	rows     []int32       // the queued drivers, as indexes in Cache.queue
	retries  []*fsm.Driver // in launch order
	growing  []*job        // the applications that want more, oldest first
	// hasForfeited means that one of its applications has left its room unused. The others then claim one executor at a
	// time, or they could keep all of that room empty, one after the other.
	hasForfeited bool
	numTries     int // how many of its further executors have looked for room that is not free yet

	priority    float64   // of its next job
	arrival     arrival   // likewise
	needs       fsm.Usage // likewise
	numUnserved int       // the length of shares.unserved up to and including its turn; 0 if it has none there
}

// turn records a job that could not start in its turn, with the shares that put it there.
type turn struct {
	owner
	launches                                []launch
	exceeded                                *limit // the limit under which it lacks room; nil for the agents
	priority, weight, queueShare, userShare float64
}

// planTurns serves queued drivers and the executors that take turns by priority and share.
func (p *planning) planTurns(running []*job) {
	p.Cache.queueMu.Lock()
	defer p.Cache.queueMu.Unlock()
	s := &shares{
		total: p.Agents.Inventory().total, queues: make(map[string]*queueShare), backlogs: make(map[owner]*backlog),
		passedOver: make(map[string]string), halfJob: 1,
	}
	p.shares = s
	if p.Driver != nil {
		p.addDrivers()
	} else {
		p.renewQueuedClaims()
	}
	p.addApps(running)
	slices.SortFunc(s.holders, func(a, b *job) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), a.arrival.compare(b.arrival))
	})
	p.orderBacklogs()
	for len(s.order) > 0 {
		q := s.order[0]
		b := q.order[0]
		if holderWentFirst := p.takeTurn(b); holderWentFirst {
			s.sort()
			continue
		}
		if p.findNext(b) {
			moveFirst(q.order, s.compareUsers)
		} else {
			if b.numUnserved == 0 || s.unserved[b.numUnserved-1].exceeded != nil {
				b.competes, s.competition = false, nil
			}
			q.order = q.order[1:]
			s.numBacklogs--
		}
		if len(q.order) > 0 {
			moveFirst(s.order, s.compareTurns)
		} else {
			s.order = s.order[1:]
		}
	}
}

// backlogOf returns the backlog of an owner, and creates it if necessary.
func (p *planning) backlogOf(o owner) *backlog {
	s := p.shares
	if s.queues[o.queue] == nil {
		s.queues[o.queue] = &queueShare{weight: weightOf(p.View, o.queue), lastHeldMs: cmp.Or(p.LastHeld.queues[o.queue], p.nowMs)}
	}
	if s.backlogs[o] == nil {
		s.backlogs[o] = &backlog{owner: o, parent: s.queues[o.queue], lastHeldMs: cmp.Or(p.LastHeld.owners[o], p.nowMs)}
	}
	return s.backlogs[o]
}

// weightOf returns the weight of a queue.
func weightOf(v *fsm.View, queue string) float64 { return cmp.Or(v.Quota(queue, "").GetWeight(), 1) }

// priorityOf returns the priority of a queue.
func priorityOf(v *fsm.View, queue string) float64 {
	for _, q := range v.Policy().QueuePriorities {
		if q.Queue == queue {
			return q.Priority
		}
	}
	return 0
}

// addDrivers divides the queued and the retrying drivers among the backlogs, and finds those that hold a claim.
func (p *planning) addDrivers() {
	rows := p.beginWalk()
	for _, o := range p.Cache.owners {
		o.indexes = o.indexes[:0]
	}
	for i := range rows {
		if class := rows[i].value.class; class != nil {
			class.group.owner.indexes = append(class.group.owner.indexes, int32(i))
		} else if p.visitRow(&rows[i]) {
			p.out.NumOverLimit++
		}
	}
	for o, found := range p.Cache.owners {
		if len(found.indexes) > 0 {
			p.backlogOf(o).rows = found.indexes
		}
	}
	for _, d := range p.dueRetries() {
		b := p.backlogOf(ownerOf(d))
		b.retries = append(b.retries, d)
	}
	for id, c := range p.PreviousJobs {
		// A claim under a user's limit needs no help, because that user's drivers are mostly in one backlog.
		if d, found := p.View.Driver(id); found && c.keepsPlace() && c.LimitedBy.User == "" && p.isDue(d) && !p.plannedDrivers[id] {
			if needs, err := p.Driver(d); err == nil {
				p.shares.holders = append(p.shares.holders, p.queuedJob(d, &needs))
			}
		}
	}
}

// keepsPlace reports whether c comes from claimBusyRoom, and has overtaken no earlier turn. c may be nil.
func (c *Claim) keepsPlace() bool {
	if c == nil || c.Stage == StageGuaranteed || (c.Stage == StageRunning && c.Driver != "") {
		return false
	}
	return !c.byShare && c.Usage != fsm.Usage{}
}

// orderBacklogs reads who holds what, and sorts the backlogs.
func (p *planning) orderBacklogs() {
	s := p.shares
	for _, b := range s.backlogs {
		slices.SortFunc(b.growing, func(x, y *job) int { return cmp.Compare(x.arrival.seq, y.arrival.seq) })
		if !p.findNext(b) {
			continue
		}
		b.competes = true
		s.numBacklogs++
		s.halfJob = min(s.halfJob, room.OfUsage(b.needs).ShareOf(s.total)/2)
		if len(b.parent.order) == 0 {
			s.order = append(s.order, b.parent)
		}
		b.parent.order = append(b.parent.order, b)
	}
	if s.numBacklogs == 0 {
		return
	}
	for o, held := range heldBy(p.Snapshot, func(h *holding) owner { return h.owner }) {
		b := p.backlogOf(o)
		b.add(held)
		b.lastHeldMs, b.parent.lastHeldMs = p.nowMs, p.nowMs
	}
	p.out.LastHeld = LastHeld{make(map[string]int64), make(map[owner]int64)}
	for o, b := range s.backlogs {
		p.out.LastHeld.owners[o], p.out.LastHeld.queues[o.queue] = b.lastHeldMs, b.parent.lastHeldMs
	}
	for _, j := range p.claimants {
		p.backlogOf(j.owner).add(room.OfUsage(j.Usage))
	}
	s.sort()
}

// add counts room toward the shares of a backlog and of its queue.
func (b *backlog) add(size room.Size) {
	b.held, b.parent.held = b.held.Plus(size), b.parent.held.Plus(size)
}

// charge counts what a job launches or claims in its turn toward its owner's share. s may be nil.
func (s *shares) charge(o owner, more fsm.Usage) {
	if s != nil && s.numBacklogs > 0 {
		s.backlogs[o].add(room.OfUsage(more))
	}
}

// compareUsers orders the backlogs of one queue by priority, share and age.
func (s *shares) compareUsers(a, b *backlog) int {
	return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.held.ShareOf(s.total), b.held.ShareOf(s.total)),
		cmp.Compare(a.lastHeldMs, b.lastHeldMs), a.arrival.compare(b.arrival), cmp.Compare(a.user, b.user))
}

// compareTurns orders queues by the priority of their next jobs, by their shares per weight, and by the age of those jobs.
func (s *shares) compareTurns(a, b *queueShare) int {
	x, y := a.order[0], b.order[0]
	return cmp.Or(cmp.Compare(y.priority, x.priority),
		cmp.Compare(s.perWeight(a.held.ShareOf(s.total), a.weight), s.perWeight(b.held.ShareOf(s.total), b.weight)),
		cmp.Compare(a.lastHeldMs, b.lastHeldMs), x.arrival.compare(y.arrival), cmp.Compare(x.queue, y.queue))
}

// perWeight divides a share by a weight. Whoever has a turn overshoots by half a job on average, which is more per weight
// for a low weight. Adding halfJob evens that out, as in Webster's method of apportionment. A share of 0 stays 0, so that no
// weight starves. The lower precision makes a tie of quotients that differ only by rounding.
func (s *shares) perWeight(share, weight float64) float32 {
	return float32((share + min(share, s.halfJob)) / weight)
}

// sort puts the queues, and the backlogs of each, into the order of their turns.
func (s *shares) sort() {
	for _, q := range s.order {
		slices.SortFunc(q.order, s.compareUsers)
	}
	slices.SortFunc(s.order, s.compareTurns)
}

// moveFirst moves the first element of an otherwise sorted list to its place.
func moveFirst[T any](list []T, compare func(a, b T) int) {
	first := list[0]
	i, _ := slices.BinarySearchFunc(list[1:], first, compare)
	copy(list, list[1:i+1])
	list[i] = first
}

// nextRetry returns the backlog's next driver if that is a retrying one, and otherwise nil.
func (p *planning) nextRetry(b *backlog) *fsm.Driver {
	if len(b.retries) > 0 && (len(b.rows) == 0 || LaunchesBefore(b.retries[0], p.Cache.queue.rows[b.rows[0]].driver)) {
		return b.retries[0]
	}
	return nil
}

// findNext sets the priority, the age and the needs of a backlog to those of its next job, and reports whether it has one.
func (p *planning) findNext(b *backlog) bool {
	switch retry := p.nextRetry(b); {
	case len(b.starting) > 0:
		j := b.starting[0]
		b.priority, b.arrival = j.priority, j.arrival
		b.needs = usageOf(j.required...)
	case retry != nil:
		b.priority, b.arrival = retry.Priority, arrivalOf(retry)
		b.needs = retry.UsageWith(retry.ExecutorCores, retry.ExecutorMemMiB)
	case len(b.rows) > 0:
		d := p.Cache.queue.rows[b.rows[0]].driver
		b.priority, b.arrival = d.Priority, arrivalOf(d)
		b.needs = d.UsageWith(d.ExecutorCores, d.ExecutorMemMiB)
	case len(b.growing) > 0:
		b.priority, b.arrival = b.growing[0].priority, b.growing[0].arrival
		if extra := b.growing[0].extra; len(extra) > 0 {
			b.needs = extra[0].Usage()
		}
	default:
		return false
	}
	return true
}

// takeTurn goes through the jobs of a backlog until one launches or claims something, or their priority changes. It
// reports whether the holder of a claim has gone first instead, which may have changed the share of another backlog.
func (p *planning) takeTurn(b *backlog) (holderWentFirst bool) {
	if len(b.starting) > 0 {
		return p.start(b)
	}
	s := p.shares
	for version, isFirst := p.version, true; p.version == version; isFirst = false {
		switch retry := p.nextRetry(b); {
		case retry != nil && retry.Priority == b.priority:
			if p.scheduleHolder(b, retry.ID, retry.Usage()) {
				return true
			}
			p.scheduleAlone(retry)
			b.retries = b.retries[1:]
		case retry == nil && len(b.rows) > 0 && p.Cache.queue.rows[b.rows[0]].value.priority == b.priority:
			entry := &p.Cache.queue.rows[b.rows[0]]
			if len(s.holders) > 0 && p.scheduleHolder(b, entry.driver.ID, entry.value.class.needs.usage()) {
				return true
			}
			if p.visitRow(entry) {
				p.out.NumOverLimit++
			}
			b.rows = b.rows[1:]
		case isFirst: // it has no drivers left
			return p.grow(b)
		default:
			return false
		}
	}
	return false
}

// usage returns what a driver needs together with its first executor. n may be nil.
func (n *DriverNeeds) usage() fsm.Usage {
	if n == nil {
		return fsm.Usage{}
	}
	return n.Driver.Plus(cmp.Or(n.Executor, new(Need)).Size).Usage()
}

// scheduleHolder lets a job keep the place of its claim: it schedules the first holder that is the next job of a
// backlog, or that needs more than that job, which could otherwise starve it. It reports whether there is one. next is that
// job's key. A job that needs as much as the holder goes first, or else a busy queue would always be one job
// ahead of its share.
func (p *planning) scheduleHolder(b *backlog, next string, needs fsm.Usage) bool {
	s := p.shares
	i := slices.IndexFunc(s.holders, func(h *job) bool {
		competes := slices.Contains([]fsm.Account{{}, {Queue: b.queue}, {User: b.user}}, h.placeUnder)
		isLarger := !room.OfUsage(needs).Contains(room.OfUsage(usageOf(h.next()...)))
		return h.key() == next || (competes && h.priority >= b.priority && isLarger && !p.isOutOfTurn(h, b))
	})
	if i < 0 {
		return false
	}
	h := s.holders[i]
	s.holders = slices.Delete(s.holders, i, i+1)
	switch {
	case h.queued != nil:
		p.scheduleAlone(h.queued)
		p.plannedDrivers[h.Driver] = true
	case len(h.required) > 0:
		p.planRunning(h)
		h.hadFirstTurn = true
	case p.claimExecutor(h, h.next(), true /* mayWait */):
		h.extra.pop()
	}
	return true
}

// isOutOfTurn reports whether a backlog would go before the executor of a holder even if it had all the room that the holder waits for. So
// the backlog's earlier turn does not come from the claim. That happens if the claim began while the backlog was empty.
func (p *planning) isOutOfTurn(holder *job, b *backlog) bool {
	if holder.queued != nil || holder.priority != b.priority || (len(holder.required) > 0 && p.isStarving(holder)) {
		return false
	}
	s := p.shares
	claimed, own := room.OfUsage(usageOf(holder.next()...)), s.backlogs[holder.owner]
	if own.parent == b.parent {
		return b.held.Plus(claimed).ShareOf(s.total) < own.held.ShareOf(s.total)
	}
	return b.parent.held.Plus(claimed).ShareOf(s.total)/b.parent.weight < own.parent.held.ShareOf(s.total)/own.parent.weight
}

// isStarving reports whether a job has waited so long that keeping it from starving matters more than exact shares.
func (p *planning) isStarving(j *job) bool { return p.since(j.waitStartMs) >= 4*p.HoldAfter }

// claimInTurn is for a queued job that has room under its limits, but none on an offer. It lets the job claim free
// room if applications with later turns would take that, and reports whether it did.
func (p *planning) claimInTurn(j *job) bool {
	s := p.shares
	p.noteUnserved(j, p.launchesToPlace(j), nil)
	contested := s.numApps > 0 && s.numClaims < maxTurnClaims
	if !contested || p.previousClaim(j).keepsPlace() || p.View.Framework().State != fsm.FrameworkSubscribed {
		return false
	}
	if p.hasForfeitedClaim(j) {
		p.out.Jobs[j.key()] = j.Claim // only pass on its timer
		return false
	}
	o := p.roomToLaunch(j, false /* onOffer */)
	if o != nil {
		j.byShare = true
		p.addToClaim(j, o)
		s.numClaims++
	}
	return o != nil
}

// noteUnserved records the first job of a backlog that cannot start in its turn, although it could if others held less.
// exceeded is the limit under which it lacks room, or nil for the agents.
func (p *planning) noteUnserved(j *job, launches []launch, exceeded *limit) {
	if p.shares == nil || (exceeded != nil && (exceeded.account.User != "" || exceeded.isTooSmall(usageOf(launches...)))) {
		return
	}
	if b := p.shares.backlogs[j.owner]; b != nil && b.numUnserved == 0 && p.Agents.Inventory().mayFit(&launches[0].Need) {
		t := p.turnOf(j.owner, b.priority)
		t.launches, t.exceeded = launches, exceeded
		p.shares.unserved = append(p.shares.unserved, t)
		b.numUnserved = len(p.shares.unserved)
	}
}

// turnOf returns the current shares of an owner.
func (p *planning) turnOf(o owner, priority float64) turn {
	s := p.shares
	return turn{
		owner: o, priority: priority, weight: weightOf(p.View, o.queue),
		queueShare: cmp.Or(s.queues[o.queue], new(queueShare)).held.ShareOf(s.total),
		userShare:  cmp.Or(s.backlogs[o], new(backlog)).held.ShareOf(s.total),
	}
}

// overtakesTurn reports whether a new claim of a job is for room that a job with an earlier turn could use, which
// may not claim yet or at all. Such a claim must not keep its place. The claim is under the limit exceeded or, if that
// is nil, for placements.
func (p *planning) overtakesTurn(j *job, exceeded *limit, placements []placement) bool {
	if p.shares == nil || p.previousClaim(j).keepsPlace() {
		return false
	}
	claimed := room.OfUsage(usageOf(j.next()...))
	return slices.ContainsFunc(p.shares.unserved, func(t turn) bool {
		samePlace := t.exceeded == exceeded && (exceeded != nil || couldUse(t.launches[:1], placements))
		// A strictly larger job cannot be overtaken, because the room would not be enough for it. A job of other proportions may never get
		// its room, so it counts only for a while.
		earlier := room.OfUsage(usageOf(t.launches...))
		return t.owner != j.owner && samePlace && (claimed.Contains(earlier) || (!earlier.Contains(claimed) && !p.isStarving(j)))
	})
}

// TurnBefore says which other queue or user is served before a driver because of its share, and why. It returns "" if
// there is none, or if shares are not fair. The driver need not be in the queue.
func (p *Plan) TurnBefore(d *fsm.Driver) string { return p.planning.turnBefore(ownerOf(d), d.Priority) }

// turnBefore is TurnBefore for any job of an owner.
func (p *planning) turnBefore(o owner, priority float64) string {
	s := p.shares
	if s == nil {
		return ""
	}
	own, earlier := p.turnOf(o, priority), s.unserved
	if b := s.backlogs[o]; b != nil && b.numUnserved > 0 {
		own, earlier = earlier[b.numUnserved-1], earlier[:b.numUnserved-1]
	}
	for _, t := range earlier {
		switch {
		case t.priority != own.priority, t.exceeded != nil && t.exceeded != own.exceeded:
		case t.queue != own.queue && s.perWeight(t.queueShare, t.weight) <= s.perWeight(own.queueShare, own.weight):
			end := describeTie(s.perWeight(t.queueShare, t.weight) == s.perWeight(own.queueShare, own.weight))
			if float32(t.queueShare/t.weight) > float32(own.queueShare/own.weight) { // the figures alone suggest the opposite
				end = "; per weight, they differ by less than half a job"
			}
			return fmt.Sprintf("it is the turn of %s, whose share is %.1f%% at weight %g, against %.1f%% at weight %g for this queue%s",
				describeQueue(t.queue), 100*t.queueShare, t.weight, 100*own.queueShare, own.weight, end)
		case t.queue == own.queue && t.userShare <= own.userShare:
			return fmt.Sprintf("it is the turn of %s, whose share in this queue is %.1f%%, against %.1f%% for %s%s",
				describeUser(t.user), 100*t.userShare, 100*own.userShare, describeUser(own.user), describeTie(t.userShare == own.userShare))
		}
	}
	return ""
}

// describeTie returns the end of the explanation for a turn, which is empty unless the shares are equal.
func describeTie(isTie bool) string {
	if isTie {
		return ", and which has waited longer"
	}
	return ""
}

// describeQueue names a queue, which is empty for the applications that are in none.
func describeQueue(name string) string {
	if name == "" {
		return "the applications without a queue"
	}
	return fsm.Account{Queue: name}.String()
}

// describeUser names a user, which is empty for the jobs that have none.
func describeUser(name string) string {
	if name == "" {
		return "the jobs without a user"
	}
	return fsm.Account{User: name}.String()
}
