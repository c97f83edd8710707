package planner

import (
	"iter"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// maxCandidates is how many agents on which room can be made are compared for each launch.
const maxCandidates = 64

// reach says which room a search may count on. Each includes the free room.
type reach int

const (
	free        reach = iota
	leaving           // that of work that has been told to end
	tasks             // and of borrowers' fine-grained tasks, which usually end soon
	preemptible       // or of borrowed executors
	protected         // and of executors within a guarantee that is not firm
	mayEnd            // that of all work that the job waits for; see patience
	everything
)

func (r reach) preempts() bool { return r == preemptible || r == protected }

// patience returns the age up to which a job that has waited this long expects other work to end.
//
// Work that was running when the job began to wait is always older. Later work that never ends becomes older in
// time, and then stays so. But patience grows without bound, so it outlasts any stream of jobs that do end.
func patience(waited, holdFor time.Duration) time.Duration {
	return min(waited, max(holdFor, waited/2))
}

// search looks for room for a job.
//
// Invariant: a search undoes whatever it reserves or takes, so one that fails leaves no trace. Only adopt and launch keep an option.
type search struct {
	*planning
	job   *job
	reach reach

	launching bool   // the driver must fit an offer
	stale     bool   // free room counts however long ago it was seen
	lax       bool   // ports and custom resources don't count
	avoid     string // an agent
}

// option is a way to make room for some launches.
type option struct {
	spots []spot
	taken []*holding
}

// spot is the place of a launch.
type spot struct {
	launch
	agent *pool   // nil if the launch is unseen
	pools []*pool // its agent, and then its quotas
}

// spotOn places a launch on an agent without a search.
func (p *planning) spotOn(agent string, l *launch) spot {
	in := p.agentByID(agent)
	if in == nil { // it is full of other frameworks' work, or has not been heard of
		in = &pool{agent: &Agent{ID: agent}, place: -1}
	}
	at := spot{launch: *l, pools: p.quotasOf(l.Role)}
	at.addAgent(in)
	return at
}

// addAgent puts a spot that has only its quotas on an agent.
func (s *spot) addAgent(in *pool) {
	if s.agent = in; len(s.pools) == 0 && in.alone[0] != nil {
		s.pools = in.alone[:]
	} else {
		s.pools = slices.Insert(s.pools, 0, in)
	}
}

// reserve gives the room of a spot away, or takes it back if sign is -1.
func (s *spot) reserve(sign int64) {
	for _, in := range s.pools {
		in.reserved = in.reserved.Plus(s.Times(sign))
	}
	if in := s.agent; in != nil && sign > 0 {
		in.ports = append(in.ports, s.Ports...)
	} else if in != nil {
		for _, port := range s.Ports {
			i := slices.Index(in.ports, port)
			in.ports = slices.Delete(in.ports, i, i+1)
		}
	}
}

// fits reports whether the search has room for a reserved spot.
func (s *search) fits(at *spot) bool {
	return !slices.ContainsFunc(at.pools, func(in *pool) bool { return !s.room(in, at.OfferScope).Plus(at.Size).Contains(at.Size) })
}

func (s *search) fitsAll(spots []spot) bool {
	return !slices.ContainsFunc(spots, func(at spot) bool { return !s.fits(&at) })
}

// room returns what the search can have of a pool without taking more.
func (s *search) room(in *pool, to OfferScope) room.Size {
	left := in.vacant(to)
	if s.stale {
		left = in.known(to).Minus(in.reserved)
	}
	if s.reach > free {
		left = left.Plus(in.gone)
	} else if s.job != nil && s.job.isPlain() {
		left = left.Plus(in.lent)
	}
	return left
}

// best returns the best way to make room for one launch, or for a driver and its executor, or nil. It leaves the
// plan as it was.
func (s *search) best(launches []launch) *option {
	if s.reach > free {
		s.readHoldings()
	}
	best := s.inEitherOrder(launches)
	if best == nil || len(launches) == 1 || !s.reach.preempts() {
		return best
	}
	// What was taken for one launch may be enough for both.
	again := *s
	again.reach = leaving
	defer s.reindexAll(&option{taken: slices.Clone(best.taken)})
	s.take(best.taken...)
	s.reindexAll(best)
	best.taken = s.spare(best.taken, func() bool {
		o := again.inEitherOrder(launches)
		if o != nil {
			best.spots = o.spots
		}
		return o != nil
	})
	s.giveBack(best.taken...)
	return best
}

func (s *search) inEitherOrder(launches []launch) *option {
	best := s.inOrder(launches)
	if len(launches) == 1 || best != nil && (len(best.taken) == 0 || !s.reach.preempts()) {
		return best
	}
	other := s.inOrder([]launch{launches[1], launches[0]}) // the driver may have got the executor's best agent
	if other != nil && (best == nil || compareLosses(other.taken, best.taken) < 0) {
		slices.Reverse(other.spots)
		return other
	}
	return best
}

func (s *search) inOrder(launches []launch) *option {
	o := new(option)
	vacated := new(option)
	defer s.reindexAll(vacated)
	defer s.apply(o, -1)
	for _, l := range launches {
		if s.reach.preempts() && len(o.taken) > 0 { // what the victims leave may be enough for this launch too
			vacated.taken = slices.Clone(o.taken)
			s.reindexAll(vacated)
		}
		at := spot{launch: l, pools: s.quotasOf(l.Role)}
		if slices.ContainsFunc(at.pools, func(in *pool) bool { return !s.mayHold(in, l.OfferScope, l.Size) }) {
			return nil
		}
		if !l.unseen {
			if at.agent, at.Size = s.bestAgent(&at.launch, len(o.spots) == 0); at.agent == nil {
				return nil
			}
			at.addAgent(at.agent)
		}
		for _, in := range at.pools {
			taken, ok := s.makeRoom(in, l.OfferScope, at.Size)
			if o.taken = append(o.taken, taken...); !ok {
				return nil
			}
		}
		at.reserve(1)
		o.spots = append(o.spots, at)
	}
	o.taken = s.spare(o.taken, func() bool { return s.fitsAll(o.spots) })
	return o
}

// apply takes the holdings of an option and reserves its spots, or undoes that if sign is -1.
func (p *planning) apply(o *option, sign int64) {
	p.assumeEnd(o.taken, sign)
	for i := range o.spots {
		o.spots[i].reserve(sign)
	}
}

// candidate is an agent on which a launch could have room.
type candidate struct {
	agent *pool
	size  room.Size // that the launch takes there
	taken []*holding
}

// try returns what a launch costs on an agent. The agent is nil if it cannot run there.
func (s *search) try(in *pool, l *launch, lax bool) candidate {
	size, allowed := s.sizeOn(in, l)
	if !allowed || in.agent.ID == s.avoid || !lax && !l.suits(in) {
		return candidate{}
	}
	taken, ok := s.makeRoom(in, l.OfferScope, size)
	if s.giveBack(taken...); !ok {
		return candidate{}
	}
	return candidate{in, size, taken}
}

// bestAgent returns the agent on which a launch costs the least, or nil, and what the launch takes there. first means
// that the search has reserved nothing yet.
func (s *search) bestAgent(l *launch, first bool) (*pool, room.Size) {
	if l.driver && s.launching {
		return s.firstOffer(l), l.Size
	}
	best := s.previousAgent(l)
	// A claim that waits for work to end stays on its agent. If it followed the newest work, it would never see an end.
	if best.agent != nil && (len(best.taken) == 0 || !s.reach.preempts() || !s.job.due) {
		return best.agent, best.size
	}
	among := s.Agents.Inventory().Attributes.Matching(l.Constraints)
	for i := s.roomy().Next(among, 0, l.Size); i >= 0; i = s.roomy().Next(among, i+1, l.Size) {
		in := s.agentAt(i)
		if !in.fresh && s.roomy().Of(i) != in.gone { // spare the next search
			s.roomy().Put(i, in.gone)
		}
		if s.room(in, l.OfferScope).Contains(l.Size) {
			if c := s.try(in, l, s.lax); c.agent != nil && len(c.taken) == 0 {
				return c.agent, c.size
			}
		}
	}
	if s.reach > leaving && len(among) > 0 {
		best = s.cheapest(l, among, best, first)
	}
	return best.agent, best.size
}

// firstOffer returns the first agent whose offers have unclaimed room for a driver, or nil. An agent that has lacked the
// driver's Unix user comes last.
func (s *search) firstOffer(l *launch) (lastResort *pool) {
	among, usable := s.offers.attributes.Matching(l.Constraints), s.offers.usable
	if s.LendsToPlainDrivers && s.job.isPlain() {
		usable = s.offers.left
	}
	for i := usable.Next(among, 0, l.Size); i >= 0; i = usable.Next(among, i+1, l.Size) {
		if in := s.offers.all[i].pool; in.agent.ID != s.avoid && l.suits(in) && in.offer.holds(&l.Need) && s.room(in, l.OfferScope).Contains(l.Size) {
			if !lackedUser(s.job.queued, in.agent.ID) {
				return in
			}
			lastResort = in
		}
	}
	return lastResort
}

// lackedUser reports whether an agent has lacked a driver's Unix user since the driver last started.
func lackedUser(d *fsm.Driver, agentID string) bool {
	if d == nil {
		return false
	}
	for _, a := range slices.Backward(d.Attempts) {
		if a.StartedMs != 0 {
			break
		}
		if a.AgentID == agentID && taskfault.LacksUser(a.Last, false) {
			return true
		}
	}
	return false
}

// previousAgent returns the first agent of the job's last claim that still serves a launch.
func (s *search) previousAgent(l *launch) candidate {
	for _, r := range s.job.previous {
		if in := s.agentByID(r.Agent); in != nil && r.Driver == l.driver && l.Constraints.Match(in.agent.Attributes) {
			// After a preemption, moving on for lack of a port would cost one victim after another.
			if c := s.try(in, l, s.lax || len(s.job.others) > 0); c.agent != nil {
				return c
			}
		}
	}
	return candidate{}
}

// cheapest compares the agents on which work would have to end. best is the best one so far, if any.
func (s *search) cheapest(l *launch, among index.Set, best candidate, first bool) candidate {
	seen := 0
	for in := range s.occupied(l, among, first, &best) {
		c := s.try(in, l, s.lax)
		switch {
		case c.agent == nil:
			continue
		case best.agent == nil,
			s.reach.preempts() && compareLosses(c.taken, best.taken) < 0,
			!s.reach.preempts() && s.room(in, l.OfferScope).Coverage(c.size) > s.room(best.agent, l.OfferScope).Coverage(best.size):
			best = c
		}
		seen++
		if seen == maxCandidates || s.stale {
			break
		}
	}
	return best
}

// exhausted identifies searches for which the same agents are too small.
type exhausted struct {
	room.Size
	OfferScope
	reach
	firm bool
}

// occupied visits the agents of a set that may have room for a launch once work has ended.
func (s *search) occupied(l *launch, among index.Set, first bool, best *candidate) iter.Seq[*pool] {
	if s.reach >= mayEnd {
		return s.withEndingWork(l, among, first)
	}
	key := exhausted{l.Size, l.OfferScope, s.reach, s.job.firm}
	agents := func(yield func(*pool) bool) {
		for i := range among.All() {
			if s.agents[i] != nil && !yield(s.agents[i]) {
				return
			}
		}
	}
	if s.reach.preempts() {
		agents = s.ofRichest(among, best)
	}
	return func(yield func(*pool) bool) {
		small := s.tooSmall[key]
		defer func() { s.tooSmall[key] = small }()
		for in := range agents {
			switch {
			case small.Has(in.place):
			case !s.mayHold(in, l.OfferScope, l.Size):
				if first {
					small.Add(in.place)
				}
			case !yield(in):
				return
			}
		}
	}
}

// expected returns the most that the search can have of a pool.
func (s *search) expected(in *pool, to OfferScope) room.Size {
	most := s.room(in, to)
	if s.reach > leaving {
		for _, h := range in.holdings {
			if s.mayTake(h, to) {
				most = most.Plus(h.Size)
			}
		}
	}
	return most
}

// mayHold is a quick test that is false only if makeRoom would fail.
func (s *search) mayHold(in *pool, to OfferScope, size room.Size) bool {
	return s.room(in, to).Contains(size) || in.agent == nil && s.reach.preempts() || s.expected(in, to).Contains(size)
}

// searchBudget limits how many agents and holdings each stage of a plan looks at, to find work that may end.
const searchBudget = 250_000

// prospects is what the searches for work that may end have learned in one stage of a plan. With it, jobs that can
// expect no room leave the budget to later ones.
type prospects struct {
	looked int // counts toward searchBudget
	bounds map[viewpoint]*bound
}

// viewpoint identifies the searches that see the same free room.
type viewpoint struct {
	OfferScope
	stale bool
}

// bound has what the latest search could expect on each agent. A job that has not waited longer cannot expect more.
type bound struct {
	most     *index.Amounts // unlimited for the agents that no search has looked at
	sinceMs  []int64        // by agent, since when that search's job has waited
	latestMs int64          // none of those times is later
}

func newBound(agents int) *bound {
	unknown := room.Size{MilliCores: room.Unlimited, MemMiB: room.Unlimited, GPUs: room.Unlimited}
	return &bound{most: index.NewAmounts(agents, func(int) room.Size { return unknown }), sinceMs: make([]int64, agents)}
}

func (b *bound) note(agent int, expected room.Size, sinceMs int64) {
	b.most.Put(agent, expected)
	b.sinceMs[agent] = sinceMs
	b.latestMs = max(b.latestMs, sinceMs)
}

// mayHold returns the agents of a set on which a job that has waited since a time may find a size.
func (b *bound) mayHold(among index.Set, size room.Size, sinceMs int64) index.Set {
	agents := b.most.AtLeast(among, size)
	if sinceMs >= b.latestMs {
		return agents
	}
	for i := range among.All() {
		if sinceMs < b.sinceMs[i] {
			agents.Add(i)
		}
	}
	return agents
}

// withEndingWork visits the agents of a set on which the job can expect room for a launch.
func (s *search) withEndingWork(l *launch, among index.Set, first bool) iter.Seq[*pool] {
	return func(yield func(*pool) bool) {
		if s.prospects.looked > searchBudget {
			return
		}
		b := s.boundFor(l.OfferScope)
		if b != nil {
			among = b.mayHold(among, l.Size, s.job.SinceMs)
		}
		for i := range among.All() {
			in := s.agentAt(i)
			expected := s.expected(in, l.OfferScope)
			s.prospects.looked += 1 + len(in.holdings)
			if b != nil && first && s.job.holdsNothing() { // or else it expects less than other jobs can
				b.note(i, expected, s.job.SinceMs)
			}
			if expected.Contains(l.Size) && !yield(in) {
				return
			}
		}
	}
}

// boundFor returns the bound for the search, or nil if it counts on more than the work that ends by itself.
func (s *search) boundFor(to OfferScope) *bound {
	if s.reach != mayEnd || s.job.Stage == StageGuaranteed {
		return nil
	}
	if s.prospects.bounds == nil {
		s.prospects.bounds = make(map[viewpoint]*bound)
	}
	key := viewpoint{to, s.stale}
	if s.prospects.bounds[key] == nil {
		s.prospects.bounds[key] = newBound(len(s.agents))
	}
	return s.prospects.bounds[key]
}

// suits reports whether an agent meets the requirements of a need besides its size and its constraints.
func (n *Need) suits(in *pool) bool {
	resources := in.agent.Resources
	if in.offer != nil {
		resources = in.offer.Resources
	}
	return !overlap(n.Ports, in.ports) && n.isMet(in.agent, resources)
}

// sizeOn returns what a launch takes on an agent, or false if the job cannot use that agent.
func (s *search) sizeOn(in *pool, l *launch) (room.Size, bool) {
	a, j := in.agent, s.job
	switch {
	case a.Maintenance != nil, a.inactive, !a.isFor(l.OfferScope), j.app != nil && j.app.Excluded(a.ID, a.Host, s.nowMs) != nil:
		return room.Size{}, false
	case s.reach > free && a.isWithheld(): // Mesos would not offer what becomes free there either
		return room.Size{}, false
	case l.apart && !s.apart(in, l.OfferScope).Contains(l.Size):
		return room.Size{}, false
	case j.app == nil, j.app.OnAgent(a.ID) != nil:
		return l.Size, true
	case j.app.FineGrained && len(j.app.AgentExecutors) > 0:
		executor, _ := j.settings.Executor(nil)
		size := l.Plus(executor.Size)
		return size, s.lacksUnder(j, size.Usage()) == nil
	}
	return l.Size, len(l.Ports) == 0 || j.onAgent[a.ID] == 0
}
