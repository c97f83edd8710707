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

const (
	// namedQueues is how many queues have a share of their own in a gauge.
	namedQueues = 4
	// totalsTTL is how long pages share the totals of the agents, and totalsWait how long they wait for Mesos to report them.
	totalsTTL  = 3 * time.Second
	totalsWait = 500 * time.Millisecond
)

// capacity is what the agents have, and what uses it.
type capacity struct {
	Gauges []gauge
	AsOf   stamp // set if Mesos no longer answers
}

// gauge shows who uses one resource.
type gauge struct {
	Name, Used string
	Total      string // empty if it is unknown
	Percent    int
	Shares     []share
}

// share is a part of a bar of 1000 units.
type share struct {
	bar
	Name, Class, Link string
	Amount            string
	value             float64
}

// holder is a queue, or something else that holds cores and memory.
type holder struct {
	share
	fsm.Usage
}

// totalsCache has the latest list of agents, of which only the totals are used.
type totalsCache struct {
	mu   sync.Mutex
	list api.AgentList
	at   time.Time
}

// agentTotals returns a list without resources if Mesos has not reported any.
func (v *pageRequest) agentTotals() api.AgentList {
	if v.cfg.Agents == nil {
		return api.AgentList{}
	}
	c := &v.totals
	c.mu.Lock()
	defer c.mu.Unlock()
	if v.cfg.Clock().Sub(c.at).Abs() >= totalsTTL {
		// Other visitors get this answer too, so it must not depend on whether this one stays.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), totalsWait)
		defer cancel()
		list, err := v.cfg.Agents(ctx, url.Values{"limit": {"1"}})
		if err != nil || list.FromLog {
			list = api.AgentList{}
		}
		c.list, c.at = list, v.cfg.Clock()
	}
	return c.list
}

func (v *pageRequest) capacity() (c capacity) {
	list, holders := v.agentTotals(), v.holders()
	if list.Problem != "" {
		c.AsOf = v.at(list.AsOf.UnixMilli())
	}
	resource := func(name string) api.AgentResource {
		if i := slices.IndexFunc(list.Resources, func(r api.AgentResource) bool { return r.Name == name }); i >= 0 {
			return list.Resources[i]
		}
		return api.AgentResource{Name: name}
	}
	var cores, mem []share
	for _, h := range holders {
		h.value = h.TotalCores
		cores = append(cores, h.share)
		h.value = float64(h.TotalMemMiB)
		mem = append(mem, h.share)
	}
	c.Gauges = []gauge{gaugeOf(resource("cpus"), cores), gaugeOf(resource("mem"), mem)}
	if gpus := resource("gpus"); gpus.Total > 0 { // queues do not count them
		c.Gauges = append(c.Gauges, gaugeOf(gpus, []share{{Name: "this cluster", Class: "ours", value: gpus.Ours}}))
	}
	return c
}

// holders returns the queues that hold the most cores, then all other queues as one, and then the applications
// without a queue.
func (v *pageRequest) holders() []holder {
	var queues []holder
	v.view.Usages(func(a fsm.Account, used fsm.Usage) bool {
		if a.User != "" {
			return false
		}
		queues = append(queues, holder{share{Name: a.Queue, Link: v.driversWith("queue", a.Queue)}, used})
		return true
	})
	rest := holder{share: share{Name: "other queues", Class: "rest", Link: v.root() + "queues"}}
	if len(queues) > namedQueues {
		slices.SortStableFunc(queues, func(a, b holder) int { return cmp.Compare(b.TotalCores, a.TotalCores) })
		for _, q := range queues[namedQueues:] {
			rest.TotalCores += q.TotalCores
			rest.TotalMemMiB += q.TotalMemMiB
		}
		queues = queues[:namedQueues]
		slices.SortFunc(queues, func(a, b holder) int { return cmp.Compare(a.Name, b.Name) }) // so that they keep their colours
	}
	for i := range queues {
		queues[i].Class = "queue" + strconv.Itoa(i)
	}
	outside, _ := v.view.OutsideQueues()
	return append(queues, rest, holder{share{Name: "applications", Class: "apps", Link: v.root() + "apps"}, outside})
}

// gaugeOf adds what Mesos reports about a resource to our own shares of it.
func gaugeOf(r api.AgentResource, shares []share) gauge {
	shares = append(shares, share{Name: "other frameworks", Class: "others", value: r.Others})
	used := 0.0
	for _, s := range shares {
		used += s.value
	}
	g := gauge{Name: resourceNames[r.Name], Used: amount(r.Name, used)}
	if r.Total > 0 {
		const slack = 1e-9 // for the errors of floating point, since the percentage is rounded down
		g.Total, g.Percent = amount(r.Name, r.Total), int(100*min(used/r.Total, 1)+slack)
		held := max(min(r.Total-r.Ours-r.Others-r.Free, r.Total-used), 0)
		shares = append(shares,
			share{Name: "unavailable", Class: "held", value: held},
			share{Name: "free", Class: "free", value: r.Total - used - held})
	}
	g.Shares = stacked(slices.DeleteFunc(shares, func(s share) bool { return s.value < 0.001 }))
	for i, s := range g.Shares {
		g.Shares[i].Amount = amount(r.Name, s.value)
	}
	return g
}

// stacked places shares next to each other, so that they fill the bar.
func stacked(shares []share) []share {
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
