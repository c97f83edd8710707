package backend

import (
	"cmp"
	"math"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file decides which executors to launch on which offers. It has no side effects: coarsePolicy collects the inputs
// in an offerSituation, and commits and carries out the resulting offerPlan. The same counts of executors also yield the request
// that the application makes to the planner.

// offerSituation contains everything that a decision depends on.
type offerSituation struct {
	App      *fsm.App
	Live     []*fsm.Executor // the application's executors that have not ended
	Settings *Settings
	Offers   []mesos.Offer
	Now      time.Time // in log time
	// Launching and LocalitySince are carried over from the previous plan.
	Launching     bool
	LocalitySince time.Time
	MaxLaunches   int // per plan; 0: no limit

	allowed planner.Allowance // from the planner; the zero value allows everything
	member  *board.Member     // knows which agents are out of service; may be nil
}

// plannedLaunch is one executor to start.
type plannedLaunch struct {
	Number    uint64 // the executor's id, and that of its Mesos task
	Profile   uint32 // 0: the default resource profile
	Cores     int64  // without Settings.extraCores
	MemMiB    int64  // heap and overhead
	HeapMiB   int64  // 0: the application's
	GPUs      int64
	Resources []mesos.Resource // what it takes from the offer
}

// decideOffers distributes executors over offers as Spark's coarse-grained backend does: in full rounds over
// the offers, at most one executor per offer and round, until a round launches nothing. It is pure.
func decideOffers(s offerSituation) offerPlan {
	d := newDecision(s)
	p := offerPlan{Launching: s.Launching, LocalitySince: s.LocalitySince, Declines: slices.Grow([]declinedOffer(nil), len(s.Offers))}
	switch {
	case s.App.Stopped:
		p.declineAll(s.Offers, framework.ReasonStopping)
		return p
	case s.App.Excluded(AnyHost, AnyHost, s.Now.UnixMilli()) != nil:
		p.declineAll(s.Offers, framework.ReasonPaused)
		return p
	case !d.wantsAny():
		p.Launching = false
		p.declineAll(s.Offers, framework.ReasonLimit)
		return p
	case !s.Launching:
		p.Launching, p.LocalitySince = true, s.Now
	}
	d.localitySince = p.LocalitySince
	// Find the offers that meet the constraints, and take out the room that other jobs have claimed.
	candidates, matched := make([]candidate, len(s.Offers)), make([]*candidate, 0, len(s.Offers))
	for i := range s.Offers {
		o := &s.Offers[i]
		if !s.Settings.Constraints.Match(o.Attributes) {
			p.decline(o, framework.ReasonConstraints, &s.Settings.refuse.UnmetConstraints)
			continue
		}
		c := &candidates[i]
		c.offer = o
		c.left = s.allowed.Unclaimed(o.AgentID.Value, o.Resources)
		matched = append(matched, c)
	}
	// A replacement prefers another agent, so those on which an executor has failed come last.
	if len(s.App.Exclusions) > 0 {
		slices.SortStableFunc(matched, func(a, b *candidate) int {
			return cmp.Compare(s.App.FailedMs(a.offer.AgentID.Value), s.App.FailedMs(b.offer.AgentID.Value))
		})
	}
	// Give the hosts with data their executors first, and then spread the rest over all offers.
	near := d.nearData(matched)
	for d.round(near, hostsWithData) {
	}
	for d.round(matched, allHosts) {
	}
	p.Launching = d.wantsAny()
	if d.retryMs != 0 {
		p.Retry = time.UnixMilli(d.retryMs)
	}
	for _, c := range matched {
		c.reason = d.reasonGivenClaims(c)
		switch {
		case len(c.launches) > 0:
			p.Accepts = append(p.Accepts, acceptedOffer{
				OfferID: c.offer.ID.Value, AgentID: c.offer.AgentID.Value, Host: c.offer.Hostname, AgentURL: c.offer.URL,
				Launches: c.launches, reason: c.reason, left: c.left,
			})
		case d.cores >= s.Settings.maxCores:
			p.decline(c.offer, framework.ReasonMaxCores, &s.Settings.refuse.ReachedMaxCores)
		default:
			p.decline(c.offer, c.reason, nil)
		}
	}
	return p
}

// decline adds an offer to the plan's declines. refuse is nil for Mesos' default.
func (p *offerPlan) decline(o *mesos.Offer, reason Reason, refuse *time.Duration) {
	p.Declines = append(p.Declines, declinedOffer{o.ID.Value, reason, refuse, o})
}

// declineAll declines all offers for the same reason, with Mesos' default refusal.
func (p *offerPlan) declineAll(offers []mesos.Offer, reason Reason) {
	for i := range offers {
		p.decline(&offers[i], reason, nil)
	}
}

// candidate is an offer that meets the constraints, with the executors that have been placed on it so far.
type candidate struct {
	offer    *mesos.Offer
	left     []mesos.Resource // what claims and launches leave of the offer
	launches []plannedLaunch
	reason   Reason // why the latest round launched nothing on it
}

// decision is the working state of one call to decideOffers. Its counts include the live executors and the launches that it
// has planned so far.
type decision struct {
	offerSituation
	totals        []*fsm.ProfileTotal   // App.Totals, in the order in which the profiles are served
	live          map[uint32]int64      // number of executors, by profile
	taskSlots     map[profileHost]int64 // how many tasks the executors can run at a time
	cores, gpus   int64                 // held by all executors together
	smallestCores int64                 // cores of the smallest executor; 0 if there is none
	nextNumber    uint64                // for the next launch
	launched      int                   // number of planned launches
	planned       fsm.Usage             // what the planned launches add to the application's usage
	localitySince time.Time             // when the wait for preferred hosts began
	retryMs       int64                 // offerPlan.Retry in Unix milliseconds; 0 if there is none
}

// retryBy ensures that the plan's Retry is no later than ms, in log time.
func (d *decision) retryBy(ms int64) {
	if d.retryMs == 0 || ms < d.retryMs {
		d.retryMs = ms
	}
}

// newDecision counts the live executors of a situation. Those that are being replaced early are left out, so that their
// replacements can start.
func newDecision(s offerSituation) *decision {
	d := &decision{offerSituation: s, live: make(map[uint32]int64), taskSlots: make(map[profileHost]int64), nextNumber: s.App.NextNumber}
	// Profiles that need GPUs go first, because the others could fill the agents with GPUs.
	d.totals = slices.Clone(s.App.Totals)
	gpuRank := func(t *fsm.ProfileTotal) int64 { return min(t.Gpus, 1) } // equal for all profiles with GPUs
	slices.SortStableFunc(d.totals, func(a, b *fsm.ProfileTotal) int { return cmp.Compare(gpuRank(b), gpuRank(a)) })
	for _, e := range s.Live {
		if !s.Settings.replacesEarly(e) {
			d.addExecutor(e.Profile, e.Host, e.Cores, e.GPUs)
		}
	}
	return d
}

// addExecutor adds a live or planned executor to the counts.
func (d *decision) addExecutor(profile uint32, host string, cores, gpus int64) {
	d.live[profile]++
	d.taskSlots[profileHost{profile, host}] += max(int64(float64(cores)/d.Settings.taskCPUs), 1)
	d.smallestCores = min(cmp.Or(d.smallestCores, cores), cores)
	d.cores += cores
	d.gpus += gpus
}

// wantsAny reports whether some profile has fewer executors than requested.
func (d *decision) wantsAny() bool { return d.firstShortProfile() != nil }

// firstShortProfile returns the first profile with fewer executors than requested, or nil.
func (d *decision) firstShortProfile() *fsm.ProfileTotal {
	for _, p := range d.App.Totals {
		if d.live[p.Profile] < p.Total {
			return p
		}
	}
	return nil
}

// The values of the argument localOnly of round.
const (
	hostsWithData = true
	allHosts      = false
)

// round places at most one executor on each candidate, and reports whether it placed any. With localOnly, it places an
// executor only on a host that has data for tasks that the executors there cannot serve.
func (d *decision) round(candidates []*candidate, localOnly bool) bool {
	launched := false
	for _, c := range candidates {
		c.reason = framework.ReasonLimit
		for _, p := range d.totals {
			if d.live[p.Profile] >= p.Total || (localOnly && d.unservedTasks(p, c.offer.Hostname) <= 0) {
				continue
			}
			var required need
			if required, c.reason = d.fit(c, p); c.reason == "" {
				d.launch(c, p, &required)
				launched = true
				break
			}
		}
	}
	return launched
}

// fit returns what an executor of a profile would take from an offer. The reason is empty if the executor can be
// launched there, and otherwise names the first check that fails.
func (d *decision) fit(c *candidate, p *fsm.ProfileTotal) (need, Reason) {
	settings := d.Settings
	offeredCores := int64(math.Floor(mesosutil.ScalarSum(c.left, "cpus")))
	required := settings.need(p)
	borrowable := d.allowed.MaxBorrowable(c.offer.AgentID.Value, c.left, d.planned)
	// An executor without a fixed size takes all offered cores that spark.cores.max and the planner allow.
	if required.cores == 0 {
		required.cores = min(offeredCores, settings.maxCores-d.cores, d.allowed.MaxCores(d.planned), borrowable.MilliCores/1000)
		if maxNonPreemptible := d.allowed.MaxNonPreemptible; maxNonPreemptible != nil && d.launched == 0 {
			required.cores = min(required.cores, maxNonPreemptible(c.offer.AgentID.Value).MilliCores/1000)
		}
		if d.allowed.EqualSizes && d.smallestCores > 0 {
			equalSize := max(d.smallestCores, int64(settings.minExecutorUsage(p).TotalCores))
			required.cores = min(required.cores, equalSize)
		}
	}
	// An executor that asks for no particular number of GPUs takes all that are offered, up to spark.mesos.gpus.max.
	offeredGPUs := int64(math.Floor(mesosutil.ScalarSum(c.left, mesosGPU)))
	switch {
	case required.gpus > offeredGPUs:
		return required, framework.ReasonGPUs
	case required.gpus > 0 && settings.MaxGPUs > 0 && required.gpus+d.gpus > settings.MaxGPUs:
		return required, framework.ReasonMaxGPUs
	case required.gpus == 0 && settings.ExecutorGPUs == 0:
		allowedGPUs := max(0, settings.MaxGPUs-d.gpus)
		required.gpus = min(allowedGPUs, offeredGPUs)
	}
	host := c.offer.Hostname
	// notBefore is the end of the agent's backoff after launches that did not succeed there, or 0.
	notBefore := d.App.NotBeforeMs(c.offer.AgentID.Value)
	switch {
	case d.MaxLaunches > 0 && d.launched >= d.MaxLaunches:
		return required, framework.ReasonBatch
	case d.cores >= settings.maxCores || (required.cores > 0 && required.cores+d.cores > settings.maxCores):
		return required, framework.ReasonMaxCores
	case !d.allowed.Allows(d.planned.Plus(settings.minExecutorUsage(p))):
		return required, reasonOverLimit
	case d.launched == 0 && !d.allowed.AllowsNonPreemptible(c.offer.AgentID.Value, settings.minExecutorUsage(p)):
		return required, reasonFirm
	case !borrowable.Contains(room.OfUsage(settings.minExecutorUsage(p))):
		return required, reasonFirm
	case required.lacksCustom(c.left):
		return required, framework.ReasonResources
	case required.cores <= 0 || required.cores > offeredCores:
		return required, framework.ReasonCores
	case float64(required.memMiB) > mesosutil.ScalarSum(c.left, "mem"):
		return required, framework.ReasonMemory
	case exclusionOf(d.App, c.offer.AgentID.Value, host, d.Now.UnixMilli()) != nil, d.isBarred(c.offer, p):
		return required, framework.ReasonExcluded
	case c.offer.Unavailability != nil:
		return required, framework.ReasonMaintenance
	case notBefore != 0 && notBefore > d.Now.UnixMilli():
		d.retryBy(notBefore)
		return required, framework.ReasonDropped
	case len(settings.Ports) > 0 && !mesosutil.CheckPorts(settings.Ports, mesosutil.RangeValues(c.left, mesosutil.PortsResource)):
		return required, framework.ReasonPorts
	case !d.localityAllows(p, host):
		return required, framework.ReasonLocality
	}
	return required, ""
}

// isBarred reports whether an offer's agent is out of service for the executors of a profile.
func (d *decision) isBarred(o *mesos.Offer, p *fsm.ProfileTotal) bool {
	if d.member == nil {
		return false
	}
	smallest, _ := d.Settings.smallestExecutor(p)
	return d.member.IsBarred(d.App, smallest, o.AgentID.Value, o.Hostname)
}

// launch plans an executor on an offer that fit has accepted, and takes its resources out of the offer.
func (d *decision) launch(c *candidate, p *fsm.ProfileTotal, n *need) {
	l := plannedLaunch{Number: d.nextNumber, Profile: p.Profile, Cores: n.cores, MemMiB: n.memMiB, HeapMiB: p.HeapMib, GPUs: n.gpus}
	l.Resources = c.take(l.Resources, "cpus", n.cores)
	l.Resources = c.take(l.Resources, "mem", n.memMiB)
	if rest, used, err := mesosutil.PartitionPortResources(d.Settings.Ports, c.left); err == nil {
		c.left, l.Resources = rest, append(l.Resources, used...)
	}
	l.Resources = c.take(l.Resources, mesosGPU, n.gpus)
	for _, r := range n.custom {
		l.Resources = c.take(l.Resources, r.name, r.quantity)
	}
	c.launches = append(c.launches, l)
	d.nextNumber++
	d.launched++
	d.planned = d.planned.Plus(fsm.UsageOf(float64(n.cores), n.memMiB))
	d.addExecutor(p.Profile, c.offer.Hostname, n.cores, n.gpus)
}

// take removes an amount of a scalar resource from what is left of the offer, reserved resources first, and returns
// taken with that amount appended.
func (c *candidate) take(taken []mesos.Resource, name string, amount int64) []mesos.Resource {
	rest, used := mesosutil.PartitionResources(c.left, name, float64(amount), mesosutil.ReservedFirst)
	c.left = rest
	return append(taken, used...)
}

// reasonGivenClaims returns the reason to report for an offer that lacked room after other jobs' claims were taken out
// of it. That is reasonClaimed if an executor would have fit without the claims, and otherwise the resource that it
// would still lack.
func (d *decision) reasonGivenClaims(c *candidate) Reason {
	reason := c.reason
	if reason != framework.ReasonCores && reason != framework.ReasonMemory && reason != framework.ReasonGPUs {
		return reason
	}
	claimed, claim := d.allowed.ClaimedByOthers(c.offer.AgentID.Value, c.offer.Resources)
	if claim == nil {
		return reason
	}
	free := room.OfResources(c.left).Plus(claimed).Min(room.OfResources(c.offer.Resources))
	for _, t := range d.totals {
		switch smallest, _ := d.Settings.smallestExecutor(t); {
		case d.live[t.Profile] >= t.Total:
		case free.Contains(smallest.Size):
			return reasonClaimed
		case free.GPUs < smallest.GPUs:
			reason = framework.ReasonGPUs
		case free.MilliCores < smallest.MilliCores:
			reason = framework.ReasonCores
		default:
			reason = framework.ReasonMemory
		}
	}
	return reason
}

// request returns what the application asks of the planner: the minimum size of an executor for each profile that lacks
// executors. The request has no sizes if the application could not launch anyway.
func (d *decision) request() board.Request {
	req := board.Request{App: d.App, Idle: len(d.Live) == 0}
	if d.App.Stopped || d.cores >= d.Settings.maxCores || d.App.Excluded(AnyHost, AnyHost, d.Now.UnixMilli()) != nil {
		return req
	}
	for _, p := range d.totals {
		if d.live[p.Profile] < p.Total {
			req.Sizes = append(req.Sizes, d.Settings.minExecutorUsage(p))
		}
	}
	return req
}
