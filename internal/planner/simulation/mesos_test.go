package simulation

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// master follows Mesos' hierarchical allocator: filters, GPU agents, reservations, the limits of quotas, and the room
// that it keeps for their guarantees. The framework that holds least gets an offer first.
type master struct {
	mu         sync.Mutex
	random     *rand.Rand
	agents     []*agent
	limits     map[string]int64 // thousandths of cores, by role
	guarantees map[string]int64
	delay      time.Duration // of its HTTP endpoints
	lazy       bool          // a REVIVE takes effect in the next round
	starved    []string      // the names of frameworks that get no offers
	minimum    room.Size     // of an offer, as with --min_allocatable_resources
	frameworks []*framework
	offers     int
}

type agent struct {
	id, rack      string
	reservedFor   string // all of it; empty for nobody
	total, others room.Size
	unkillable    bool   // its tasks
	withheld      bool   // it is listed, but never offered
	listedToo     object // further reserved_resources_full, which are never offered
}

type framework struct {
	scheduler.Framework
	client     *fake.Mesos
	role       string
	suppressed bool
	abandoned  bool               // its leader is stopping
	reconciled bool               // since it subscribed
	ends       []mesos.TaskStatus // not acknowledged yet
	offered    int                // how often
	filters    map[*agent]filter
	offers     map[string]task
	tasks      map[string]task // also the executors of fine-grained tasks, by agent
}

type filter struct {
	room.Size
	until time.Time
}

type task struct {
	room.Size
	on *agent
}

func (m *master) subscribe(info scheduler.Framework, gate func(context.Context) error) *fake.Mesos {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.framework(info.ID)
	if f == nil {
		f = &framework{role: cmp.Or(cmp.Or(info.Roles...), "*"), tasks: make(map[string]task)}
		m.frameworks = append(m.frameworks, f)
	}
	client := fake.NewMesos(info, gate)
	f.Framework, f.client = info, client
	f.suppressed = true
	f.abandoned, f.reconciled = false, false
	f.filters, f.offers = make(map[*agent]filter), make(map[string]task)
	client.React(func(c fake.Call) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if !f.abandoned || c.Name == "ACCEPT" {
			m.react(f, c)
		}
		return nil
	})
	client.Subscribe()
	for i := range f.ends {
		client.Stream <- scheduler.EventUpdate{Status: f.ends[i]}
	}
	return client
}

// disconnectAll drops the calls that a stopping leader makes in no fixed order. Its committed launches still arrive.
func (m *master) disconnectAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.frameworks {
		f.abandoned = true
	}
}

// isReconciled reports whether the current leader has taken charge of the framework with this name.
func (m *master) isReconciled(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.frameworks, func(f *framework) bool { return f.Name == name && f.reconciled && !f.abandoned })
}

func (m *master) framework(id string) *framework {
	if i := slices.IndexFunc(m.frameworks, func(f *framework) bool { return f.ID == id }); i >= 0 {
		return m.frameworks[i]
	}
	return nil
}

func (m *master) react(f *framework, c fake.Call) {
	switch c.Name {
	case "ACCEPT":
		f.accept(c)
	case "DECLINE":
		for _, id := range c.IDs {
			f.refuse(f.withdraw([]string{id}), c.Refuse)
		}
	case "KILL":
		if t, runs := f.tasks[c.IDs[0]]; runs && !t.on.unkillable {
			f.end(c.IDs[0], mesos.TASK_KILLED)
		}
	case "REVIVE":
		f.suppressed = false
		clear(f.filters)
		if !m.lazy {
			m.makeOffers()
		}
	case "SUPPRESS":
		f.suppressed = true
	case "TEARDOWN":
		m.frameworks = slices.DeleteFunc(m.frameworks, func(other *framework) bool { return other == f })
	case "ACKNOWLEDGE":
		f.ends = slices.DeleteFunc(f.ends, func(s mesos.TaskStatus) bool { return bytes.Equal(s.UUID, c.UUID) })
	case "RECONCILE":
		f.reconciled = true
		for _, id := range c.IDs {
			t, runs := f.tasks[id]
			if runs {
				f.client.Update(id, t.on.id, mesos.TASK_RUNNING, func(s *mesos.TaskStatus) { s.UUID = nil })
			}
		}
	}
}

func (f *framework) accept(c fake.Call) {
	left := f.withdraw(c.Offers)
	for i := range c.Tasks {
		t := &c.Tasks[i]
		size := room.OfResources(t.Resources)
		if _, runs := f.tasks[left.on.id]; t.Executor != nil && !runs {
			f.tasks[left.on.id] = task{room.OfResources(t.Executor.Resources), left.on}
			left.Size = left.Minus(room.OfResources(t.Executor.Resources))
		}
		f.tasks[t.TaskID.Value], left.Size = task{size, left.on}, left.Minus(size)
		f.client.Update(t.TaskID.Value, left.on.id, mesos.TASK_RUNNING)
	}
	if left.Max(room.Size{}) != left.Size {
		panic(fmt.Sprintf("%s has launched more than it was offered: %v", f.Name, c))
	}
	f.refuse(left, c.Refuse)
}

func (f *framework) share() (milliCores int64) {
	for _, all := range []map[string]task{f.tasks, f.offers} {
		for _, t := range all {
			milliCores += t.MilliCores
		}
	}
	return milliCores
}

func (f *framework) withdraw(ids []string) (sum task) {
	for _, id := range ids {
		if o, found := f.offers[id]; found {
			sum = task{sum.Plus(o.Size), o.on}
			delete(f.offers, id)
		}
	}
	return sum
}

func (f *framework) refuse(t task, d time.Duration) {
	if d < 0 {
		d = 5 * time.Second
	}
	f.filters[t.on] = filter{t.Size, time.Now().Add(d)}
}

func (f *framework) end(id string, state mesos.TaskState) {
	if t, found := f.tasks[id]; found {
		delete(f.tasks, id)
		f.ends = append(f.ends, f.client.Update(id, t.on.id, state))
	}
}

// finish ends a task, if it runs.
func (m *master) finish(frameworkID, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f := m.framework(frameworkID); f != nil {
		f.end(id, mesos.TASK_FINISHED)
	}
}

// allocated returns what is in use by agent and by role, with or without what is on offer.
func (m *master) allocated(offered bool) (byAgent map[*agent]room.Size, byRole map[string]room.Size) {
	byAgent, byRole = make(map[*agent]room.Size), make(map[string]room.Size)
	for _, a := range m.agents {
		byAgent[a] = a.others
	}
	for _, f := range m.frameworks {
		add := func(all map[string]task) {
			for _, t := range all {
				byAgent[t.on], byRole[f.role] = byAgent[t.on].Plus(t.Size), byRole[f.role].Plus(t.Size)
			}
		}
		add(f.tasks)
		if offered {
			add(f.offers)
		}
	}
	return byAgent, byRole
}

// offerable returns what a framework could be offered of an agent, given what is allocated.
func (m *master) offerable(a *agent, role string, gpus bool, byAgent map[*agent]room.Size, byRole map[string]room.Size) room.Size {
	if a.total.GPUs > 0 && !gpus || a.reservedFor != "" && a.reservedFor != role {
		return room.Size{}
	}
	if a.withheld {
		return room.Size{}
	}
	free := a.total.Minus(byAgent[a])
	if a.reservedFor != "" {
		return free
	}
	if limit, found := m.limits[role]; found {
		free.MilliCores = min(free.MilliCores, limit-byRole[role].MilliCores)
	}
	var surplus int64
	for _, other := range m.agents {
		if other.reservedFor == "" {
			surplus += other.total.Minus(byAgent[other]).MilliCores
		}
	}
	for other, guarantee := range m.guarantees {
		if other != role {
			surplus -= max(guarantee-byRole[other].MilliCores, 0)
		}
	}
	free.MilliCores = max(min(free.MilliCores, max(surplus, m.guarantees[role]-byRole[role].MilliCores)), 0)
	return free
}

// allocate makes one round of offers.
func (m *master) allocate() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.makeOffers()
}

func (m *master) makeOffers() {
	made := make(map[*framework][]mesos.Offer)
	byAgent, byRole := m.allocated(true)
	shares := make(map[*framework]int64, len(m.frameworks))
	for _, f := range m.frameworks {
		shares[f] = f.share()
	}
	for _, i := range m.random.Perm(len(m.agents)) {
		a := m.agents[i]
		slices.SortStableFunc(m.frameworks, func(x, y *framework) int { return cmp.Or(cmp.Compare(shares[x], shares[y]), x.offered-y.offered) })
		for _, f := range m.frameworks {
			if f.suppressed || slices.Contains(m.starved, f.Name) {
				continue
			}
			size, refused := m.offerable(a, f.role, f.GPUs, byAgent, byRole), f.filters[a]
			if !size.Contains(m.minimum) {
				continue
			}
			if (size.MilliCores < 10 && size.MemMiB < 32) || (time.Now().Before(refused.until) && refused.Contains(size)) {
				continue
			}
			made[f] = append(made[f], m.offer(f, a, size))
			byAgent[a], byRole[f.role] = byAgent[a].Plus(size), byRole[f.role].Plus(size)
			shares[f] += size.MilliCores
		}
	}
	for _, f := range m.frameworks {
		if offers := made[f]; len(offers) > 0 {
			f.client.Offer(offers...)
		}
	}
}

func (m *master) offer(f *framework, a *agent, size room.Size) mesos.Offer {
	m.offers++
	f.offered++
	o := mesos.Offer{
		ID: mesos.OfferID{Value: fmt.Sprint("o", m.offers)}, AgentID: mesos.AgentID{Value: a.id}, Hostname: a.id,
		FrameworkID: mesos.FrameworkID{Value: f.ID},
		Attributes:  []mesos.Attribute{{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: a.rack}}},
	}
	for name, amount := range amounts(size) {
		r := mesosutil.NewScalarResource(name, amount, "", nil)
		if a.reservedFor != "" {
			r.Role = &a.reservedFor
		}
		o.Resources = append(o.Resources, r)
	}
	slices.SortFunc(o.Resources, func(x, y mesos.Resource) int { return cmp.Compare(x.Name, y.Name) })
	if _, runs := f.tasks[a.id]; runs {
		o.ExecutorIDs = []mesos.ExecutorID{{Value: a.id}}
	}
	f.offers[o.ID.Value] = task{size, a}
	return o
}

func amounts(s room.Size) map[string]float64 {
	all := map[string]float64{"cpus": s.Cores(), "mem": float64(s.MemMiB), "gpus": float64(s.GPUs)}
	maps.DeleteFunc(all, func(_ string, n float64) bool { return n == 0 })
	return all
}

type object = map[string]any

// RoundTrip answers the endpoints of the master. A slow one takes the answer halfway through the delay.
func (m *master) RoundTrip(r *http.Request) (*http.Response, error) {
	wait := func() error {
		select {
		case <-time.After(m.delay / 2):
			return nil
		case <-r.Context().Done():
			return r.Context().Err()
		}
	}
	if err := wait(); err != nil {
		return nil, err
	}
	body, err := json.Marshal(object{"master": object{}, "slaves": m.listAgents(), "roles": m.listRoles()})
	if err = cmp.Or(err, wait()); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body))}, nil
}

func (m *master) listAgents() (all []object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	used, _ := m.allocated(false)
	for _, a := range m.agents {
		full := func(s room.Size) (list []object) {
			for name, amount := range amounts(s) {
				list = append(list, object{"name": name, "role": a.reservedFor, "scalar": object{"value": amount}})
			}
			return list
		}
		all = append(all, object{
			"id": a.id, "hostname": a.id, "active": true, "attributes": object{"rack": a.rack},
			"unreserved_resources_full": full(a.total), "used_resources_full": full(used[a]), "reserved_resources_full": a.listedToo,
		})
	}
	return all
}

func (m *master) listRoles() (all []object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, used := m.allocated(false)
	cores := func(by map[string]int64, role string) map[string]float64 {
		return amounts(room.Size{MilliCores: by[role]})
	}
	for _, role := range []string{"batch", "web", "other"} {
		var reserved room.Size
		for _, a := range m.agents {
			if a.reservedFor == role {
				reserved = reserved.Plus(a.total)
			}
		}
		quota := object{"limit": cores(m.limits, role), "guarantee": cores(m.guarantees, role), "consumed": amounts(used[role])}
		all = append(all, object{"name": role, "quota": quota, "allocated": amounts(used[role]), "reserved": amounts(reserved)})
	}
	return all
}
