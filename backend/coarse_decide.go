package backend

import (
	"cmp"
	"math"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Situation contains everything that a decision depends on.
type Situation struct {
	App      *fsm.App
	Live     []*fsm.Executor // the application's executors that have not ended
	Settings *Settings
	Offers   []mesos.Offer
	Now      time.Time // in log time
	// Launching and LocalitySince are carried over from the previous plan.
	Launching     bool
	LocalitySince time.Time
	MaxLaunches   int // per plan; 0: no limit

	allowed planner.Allowance // only hosted applications are restricted
}

// Launch is one executor to start.
type Launch struct {
	Number    uint64
	Profile   uint32
	Cores     int64 // without the extra ones
	MemMiB    int64
	HeapMiB   int64 // 0: the application's
	GPUs      int64
	Resources []mesos.Resource
}

// Decide distributes executors over offers as Spark's coarse-grained backend does: in full rounds over
// the offers, at most one executor per offer and round, until a round launches nothing. It is pure.
func Decide(s Situation) Plan {
	d := newDecision(s)
	p := Plan{Launching: s.Launching, LocalitySince: s.LocalitySince, Declines: slices.Grow([]Decline(nil), len(s.Offers))}
	switch {
	case s.App.Stopped:
		p.declineAll(s.Offers, ReasonStopping)
		return p
	case s.App.Excluded(AnyHost, AnyHost, s.Now.UnixMilli()) != nil:
		p.declineAll(s.Offers, ReasonPaused)
		return p
	case !d.wantsAny():
		p.Launching = false
		p.declineAll(s.Offers, ReasonLimit)
		return p
	case !s.Launching:
		p.Launching, p.LocalitySince = true, s.Now
	}
	d.localitySince = p.LocalitySince
	slots, matched := make([]slot, len(s.Offers)), make([]*slot, 0, len(s.Offers))
	for i := range s.Offers {
		o := &s.Offers[i]
		if !s.Settings.Constraints.Match(o.Attributes) {
			p.decline(o, ReasonConstraints, &s.Settings.Refuse.UnmetConstraints)
			continue
		}
		m := &slots[i]
		m.offer, m.left = o, o.Resources
		m.left = s.allowed.Unclaimed(o.AgentID.Value, m.left)
		matched = append(matched, m)
	}
	for near := d.nearData(matched); d.round(near, true); {
	}
	for d.round(matched, false) {
	}
	p.Launching = d.wantsAny()
	if d.retryMs != 0 {
		p.Retry = time.UnixMilli(d.retryMs)
	}
	for _, m := range matched {
		m.reason = d.reasonBesideClaims(m)
		switch {
		case len(m.launches) > 0:
			p.Accepts = append(p.Accepts, Accept{m.offer.ID.Value, m.offer.AgentID.Value, m.offer.Hostname, m.offer.URL, m.launches, m.reason, m.left})
		case d.cores >= s.Settings.MaxCores:
			p.decline(m.offer, ReasonMaxCores, &s.Settings.Refuse.ReachedMaxCores)
		default:
			p.decline(m.offer, m.reason, nil)
		}
	}
	return p
}

func (p *Plan) decline(o *mesos.Offer, why Reason, refuse *time.Duration) {
	p.Declines = append(p.Declines, Decline{o.ID.Value, why, refuse, o})
}

func (p *Plan) declineAll(offers []mesos.Offer, why Reason) {
	for i := range offers {
		p.decline(&offers[i], why, nil)
	}
}

// slot is an offer and its remaining resources.
type slot struct {
	offer    *mesos.Offer
	left     []mesos.Resource
	launches []Launch
	reason   Reason // why the last try on it launched nothing
}

type decision struct {
	Situation
	totals        []*fsm.ProfileTotal
	live          map[uint32]int64 // by profile
	slots         map[place]int64  // how many tasks the executors can run at a time
	cores, gpus   int64            // acquired
	fewestCores   int64            // of one executor; 0 if there is none
	next          uint64
	launched      int
	planned       fsm.Usage // by these launches
	localitySince time.Time
	retryMs       int64
}

func (d *decision) retryBy(ms int64) {
	if d.retryMs == 0 || ms < d.retryMs {
		d.retryMs = ms
	}
}

func newDecision(s Situation) *decision {
	d := &decision{Situation: s, live: make(map[uint32]int64), slots: make(map[place]int64), next: s.App.NextNumber}
	// Profiles that need GPUs go first, because the others could fill the agents that have some.
	d.totals = slices.Clone(s.App.Totals)
	slices.SortStableFunc(d.totals, func(a, b *fsm.ProfileTotal) int { return cmp.Compare(min(b.Gpus, 1), min(a.Gpus, 1)) })
	for _, e := range s.Live {
		if !s.Settings.replacesEarly(e) {
			d.count(e.Profile, e.Host, e.Cores, e.GPUs)
		}
	}
	return d
}

func (d *decision) count(profile uint32, host string, cores, gpus int64) {
	d.live[profile]++
	d.slots[place{profile, host}] += max(int64(float64(cores)/d.Settings.taskCPUs), 1)
	d.fewestCores = min(cmp.Or(d.fewestCores, cores), cores)
	d.cores += cores
	d.gpus += gpus
}

func (d *decision) wantsAny() bool { return d.lacking() != nil }

// lacking returns a profile with fewer executors than wanted, or nil.
func (d *decision) lacking() *fsm.ProfileTotal {
	for _, p := range d.App.Totals {
		if d.live[p.Profile] < p.Total {
			return p
		}
	}
	return nil
}

// round makes one pass over the offers and reports whether it launched anything. If it is only for
// executors near their data, it skips others.
func (d *decision) round(slots []*slot, near bool) bool {
	any := false
	for _, m := range slots {
		m.reason = ReasonLimit
		for _, p := range d.totals {
			if d.live[p.Profile] >= p.Total || near && d.lacks(p, m.offer.Hostname) <= 0 {
				continue
			}
			if m.reason = d.try(m, p); m.reason == "" {
				any = true
				break
			}
		}
	}
	return any
}

// try launches an executor of a profile on an offer, or returns why it cannot.
func (d *decision) try(m *slot, p *fsm.ProfileTotal) Reason {
	need, why := d.fit(m, p)
	if why == "" {
		d.launch(m, p, &need)
	}
	return why
}

// fit returns what an executor of a profile would take from an offer, or why it cannot be launched there.
func (d *decision) fit(m *slot, p *fsm.ProfileTotal) (need, Reason) {
	set := d.Settings
	offered := int64(math.Floor(mesosutil.ScalarSum(m.left, "cpus")))
	need := set.need(p)
	lent := d.allowed.MaxBorrowable(m.offer.AgentID.Value, m.left, d.planned)
	if need.cores == 0 {
		need.cores = min(offered, set.MaxCores-d.cores, d.allowed.MaxCores(d.planned), lent.MilliCores/1000)
		if fixed := d.allowed.MaxNonPreemptible; fixed != nil && d.launched == 0 {
			need.cores = min(need.cores, fixed(m.offer.AgentID.Value).MilliCores/1000)
		}
		if d.allowed.EqualSizes && d.fewestCores > 0 {
			need.cores = min(need.cores, max(d.fewestCores, int64(set.least(p).TotalCores)))
		}
	}
	gpus := int64(math.Floor(mesosutil.ScalarSum(m.left, mesosGPU)))
	switch {
	case need.gpus > gpus:
		return need, ReasonGPUs
	case need.gpus > 0 && set.MaxGPUs > 0 && need.gpus+d.gpus > set.MaxGPUs:
		return need, ReasonMaxGPUs
	case need.gpus == 0 && set.ExecutorGPUs == 0:
		need.gpus = min(max(0, set.MaxGPUs-d.gpus), gpus)
	}
	host, notBefore := m.offer.Hostname, d.App.NotBeforeMs(m.offer.AgentID.Value)
	switch {
	case d.MaxLaunches > 0 && d.launched >= d.MaxLaunches:
		return need, ReasonBatch
	case d.cores >= set.MaxCores || need.cores > 0 && need.cores+d.cores > set.MaxCores:
		return need, ReasonMaxCores
	case !d.allowed.Allows(d.planned.Plus(set.least(p))):
		return need, reasonTotals
	case d.launched == 0 && !d.allowed.AllowsNonPreemptible(m.offer.AgentID.Value, set.least(p)), !lent.Contains(room.OfUsage(set.least(p))):
		return need, reasonFirm
	case need.lacks(m.left):
		return need, ReasonResources
	case need.cores <= 0 || need.cores > offered:
		return need, ReasonCores
	case float64(need.mem) > mesosutil.ScalarSum(m.left, "mem"):
		return need, ReasonMemory
	case exclusionOf(d.App, m.offer.AgentID.Value, host, d.Now.UnixMilli()) != nil:
		return need, ReasonExcluded
	case m.offer.Unavailability != nil:
		return need, ReasonMaintenance
	case notBefore != 0 && notBefore > d.Now.UnixMilli():
		d.retryBy(notBefore)
		return need, ReasonDropped
	case len(set.Ports) > 0 && !mesosutil.CheckPorts(set.Ports, mesosutil.RangeValues(m.left, mesosutil.PortsResource)):
		return need, ReasonPorts
	case !d.local(p, host):
		return need, ReasonLocality
	}
	return need, ""
}

func (d *decision) launch(m *slot, p *fsm.ProfileTotal, n *need) {
	l := Launch{Number: d.next, Profile: p.Profile, Cores: n.cores, MemMiB: n.mem, HeapMiB: p.HeapMib, GPUs: n.gpus}
	l.Resources = m.take(l.Resources, "cpus", n.cores)
	l.Resources = m.take(l.Resources, "mem", n.mem)
	if rest, used, err := mesosutil.PartitionPortResources(d.Settings.Ports, m.left); err == nil {
		m.left, l.Resources = rest, append(l.Resources, used...)
	}
	l.Resources = m.take(l.Resources, mesosGPU, n.gpus)
	for _, r := range n.custom {
		l.Resources = m.take(l.Resources, r.name, r.n)
	}
	m.launches = append(m.launches, l)
	d.next++
	d.launched++
	d.planned = d.planned.Plus(fsm.UsageOf(float64(n.cores), n.mem))
	d.count(p.Profile, m.offer.Hostname, n.cores, n.gpus)
}

// take moves an amount of a resource out of what is left of the offer.
func (m *slot) take(to []mesos.Resource, name string, amount int64) []mesos.Resource {
	rest, used := mesosutil.PartitionResources(m.left, name, float64(amount), mesosutil.ReservedFirst)
	m.left = rest
	return append(to, used...)
}

// reasonBesideClaims corrects the reason of an offer that claims have cut down. Either they are to blame, or the offer lacks
// something even with the claimed room.
func (d *decision) reasonBesideClaims(m *slot) Reason {
	why := m.reason
	if why != ReasonCores && why != ReasonMemory && why != ReasonGPUs {
		return why
	}
	kept, by := d.allowed.ClaimedByOthers(m.offer.AgentID.Value, m.offer.Resources)
	if by == nil {
		return why
	}
	free := room.OfResources(m.left).Plus(kept).Min(room.OfResources(m.offer.Resources))
	for _, t := range d.totals {
		switch n, _ := d.Settings.smallestExecutor(t); {
		case d.live[t.Profile] >= t.Total:
		case free.Contains(n.Size):
			return reasonClaimed
		case free.GPUs < n.GPUs:
			why = ReasonGPUs
		case free.MilliCores < n.MilliCores:
			why = ReasonCores
		default:
			why = ReasonMemory
		}
	}
	return why
}

// want returns the executors that the application lacks and could launch.
func (d *decision) want() board.Request {
	w := board.Request{App: d.App, Idle: len(d.Live) == 0}
	if d.App.Stopped || d.cores >= d.Settings.MaxCores || d.App.Excluded(AnyHost, AnyHost, d.Now.UnixMilli()) != nil {
		return w
	}
	for _, p := range d.totals {
		if d.live[p.Profile] < p.Total {
			w.Sizes = append(w.Sizes, d.Settings.least(p))
		}
	}
	return w
}
