package ui

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file builds the gauges of the overview, which show who uses the cluster's cores, memory and GPUs. The usage of
// queues and applications comes from the replicated state. The totals, and the usage of other frameworks, come from
// Mesos, and the gauges do without them if Mesos does not respond.

const (
	// maxNamedQueues is how many queues have a share of their own in a gauge.
	maxNamedQueues = 4
	// totalsTTL is how long pages share the totals of the agents, and totalsTimeout how long they wait for Mesos to
	// report them.
	totalsTTL     = 3 * time.Second
	totalsTimeout = 500 * time.Millisecond
)

// capacity holds the gauges of the overview.
type capacity struct {
	Gauges []gauge
	AsOf   timestamp // when Mesos reported the totals; set only if it no longer responds
}

// gauge shows who uses one resource.
type gauge struct {
	Name, Used string
	Total      string // empty if it is unknown
	Percent    int
	Shares     []share
}

// share is one segment of a stacked bar, with its entry in the legend. Class is the CSS class that gives it its color.
type share struct {
	bar
	Name, Class, Link string
	Amount            string  // value, formatted
	value             float64 // determines the length of the segment; see stackShares
}

// consumer is a queue, or something else that holds cores and memory. Its share has no value yet, because that depends
// on the resource.
type consumer struct {
	share
	fsm.Usage
}

// totalsCache holds the latest list of agents, of which only the totals are used.
type totalsCache struct {
	mu        sync.Mutex // guards the fields below; held during a fetch, so that concurrent requests share it
	list      api.AgentList
	fetchedAt time.Time
}

// agentTotals returns a list whose Resources are the totals of all agents. It has no resources if Mesos has not
// reported any. A failure is cached too, so a silent Mesos delays the pages only once per totalsTTL.
func (pr *pageRequest) agentTotals() api.AgentList {
	if pr.cfg.Agents == nil {
		return api.AgentList{}
	}
	c := &pr.totals
	c.mu.Lock()
	defer c.mu.Unlock()
	if pr.cfg.Clock().Sub(c.fetchedAt).Abs() >= totalsTTL {
		// Other visitors get this result too, so the call must not be canceled if this visitor leaves.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(pr.req.Context()), totalsTimeout)
		defer cancel()
		list, err := pr.cfg.Agents(ctx, pr.callerOf(pr.req), url.Values{"limit": {"1"}})
		if err != nil || list.FromLog {
			list = api.AgentList{}
		}
		c.list, c.fetchedAt = list, pr.cfg.Clock()
	}
	return c.list
}

// capacity returns the gauges for cores and memory, and one for GPUs if any agent has them.
func (pr *pageRequest) capacity() (c capacity) {
	list := pr.agentTotals()
	consumers := pr.consumers()
	if list.Problem != "" {
		c.AsOf = pr.timeAt(list.AsOf.UnixMilli())
	}
	resource := func(name string) api.AgentResource {
		if i := slices.IndexFunc(list.Resources, func(r api.AgentResource) bool { return r.Name == name }); i >= 0 {
			return list.Resources[i]
		}
		return api.AgentResource{Name: name}
	}
	var cores, mem []share
	for _, holder := range consumers {
		holder.value = holder.TotalCores
		cores = append(cores, holder.share)
		holder.value = float64(holder.TotalMemMiB)
		mem = append(mem, holder.share)
	}
	c.Gauges = []gauge{newGauge(resource("cpus"), cores), newGauge(resource("mem"), mem)}
	if gpus := resource("gpus"); gpus.Total > 0 { // the usage of queues does not include GPUs
		c.Gauges = append(c.Gauges, newGauge(gpus, []share{{Name: "this cluster", Class: "ours", value: gpus.Ours}}))
	}
	return c
}

// consumers returns the queues that hold the most cores, then all other queues as one, and then the applications
// without a queue.
func (pr *pageRequest) consumers() []consumer {
	var queues []consumer
	for a, usage := range pr.view.Usages {
		if a.User != "" {
			break
		}
		queues = append(queues, consumer{share{Name: a.Queue, Link: pr.queueLink(a.Queue)}, usage})
	}
	otherQueues := consumer{share: share{Name: "other queues", Class: "rest", Link: pr.root() + "queues"}}
	if len(queues) > maxNamedQueues {
		slices.SortStableFunc(queues, func(a, b consumer) int { return cmp.Compare(b.TotalCores, a.TotalCores) })
		for _, q := range queues[maxNamedQueues:] {
			otherQueues.TotalCores += q.TotalCores
			otherQueues.TotalMemMiB += q.TotalMemMiB
		}
		queues = queues[:maxNamedQueues]
		// Restore the order by name, so that the queues keep their colors when their ranks change.
		slices.SortFunc(queues, func(a, b consumer) int { return cmp.Compare(a.Name, b.Name) })
	}
	for i := range queues {
		queues[i].Class = "queue" + strconv.Itoa(i)
	}
	outside, _ := pr.view.OutsideQueues()
	return append(queues, otherQueues, consumer{share{Name: "applications", Class: "apps", Link: pr.root() + "apps"}, outside})
}

// newGauge returns the gauge of a resource, given this cluster's shares of it. It adds the shares of other frameworks
// and, if the total is known, the unavailable and the free part. Shares below Mesos' precision of 0.001 are left out.
func newGauge(r api.AgentResource, shares []share) gauge {
	shares = append(shares, share{Name: "other frameworks", Class: "others", value: r.Others})
	used := 0.0
	for _, s := range shares {
		used += s.value
	}
	g := gauge{Name: resourceNames[r.Name], Used: formatAmount(r.Name, used)}
	if r.Total > 0 {
		const slack = 1e-9 // for the errors of floating point, since the percentage is rounded down
		g.Total = formatAmount(r.Name, r.Total)
		g.Percent = int(100*min(used/r.Total, 1) + slack)
		// The shares and r come from different sources and may disagree, so clamp the unavailable part.
		unaccounted := r.Total - r.Ours - r.Others - r.Free
		unavailable := max(min(unaccounted, r.Total-used), 0)
		shares = append(shares,
			share{Name: "unavailable", Class: "held", value: unavailable},
			share{Name: "free", Class: "free", value: r.Total - used - unavailable})
	}
	g.Shares = stackShares(slices.DeleteFunc(shares, func(s share) bool { return s.value < 0.001 }))
	for i, s := range g.Shares {
		g.Shares[i].Amount = formatAmount(r.Name, s.value)
	}
	return g
}

// stackShares sets the bar of each share, so that the shares lie next to each other and fill the whole bar. It rounds
// the boundaries rather than the lengths, which leaves no gaps.
func stackShares(shares []share) []share {
	var whole, sum float64
	for _, s := range shares {
		whole += s.value
	}
	for i := 0; i < len(shares) && whole > 0; i++ {
		s := &shares[i]
		s.From = int64(1000 * sum / whole)
		sum += s.value
		s.Length = int64(1000*sum/whole) - s.From
	}
	return shares
}
