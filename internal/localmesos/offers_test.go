package localmesos_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/resources"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func refuseFor(d time.Duration) *mesos.Filters {
	s := d.Seconds()
	return &mesos.Filters{RefuseSeconds: &s}
}

func cpusOf(o mesos.Offer) float64 {
	c, _ := resources.CPUs(o.Resources...)
	return c
}

func TestOfferShowsTheAgent(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{Resources: "cpus:2.5;mem:512;ports:[100-200,300-300];zones:{a,b}", Attributes: "rack:r1;level:3;set:{x,y};span:[1-9]"})
	for _, media := range bothMedia {
		f := subscribe(t, m.Addr(), media, aware())
		o := f.offer()
		if got := mesos.Resources(o.Resources).String(); got != "cpus:2.5;mem:512;ports:[100-200,300];zones:{a,b}" {
			t.Errorf("resources: %s", got)
		}
		var kinds []string
		for _, a := range o.Attributes {
			kinds = append(kinds, a.Name+" "+a.Type.String())
		}
		if got := strings.Join(kinds, ","); got != "rack TEXT,level SCALAR,set SET,span RANGES" {
			t.Errorf("attributes: %s", got)
		}
		assert.Equal(t, "the offer's host name", o.Hostname, "127.0.0.1")
		assert.Equal(t, "the path of the offer's URL", o.GetURL().GetPath(), "/slave(1)")
		assert.Equal(t, "the offer's role", o.AllocationInfo.GetRole(), "*")
		f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
	}
	if o := subscribe(t, m.Addr(), codecs.MediaTypeJSON, plainInfo()).offer(); o.AllocationInfo != nil {
		t.Errorf("the allocation info of an offer to a framework with one role: got %v, want none", o.AllocationInfo)
	} else if o.Resources[0].AllocationInfo != nil {
		t.Errorf("the allocation info of a resource for a framework with one role: got %v, want none", o.Resources[0].AllocationInfo)
	}
}

func TestFilterHoldsForSubsetsOnly(t *testing.T) {
	_, f := start(t, localmesos.Options{Resources: "cpus:4;mem:4096"})
	task := shell("t", "sleep 100")
	task.Resources = resourcesOf(3, 3000)
	o := f.offer()
	task.AgentID = o.AgentID
	f.accept(refuseFor(time.Hour), []mesos.OfferID{o.ID}, task)
	f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING)
	f.silent(scheduler.Event_OFFERS) // the unused resources were refused
	f.kill("t", 0)
	f.until("t", mesos.TASK_KILLING, mesos.TASK_KILLED)
	if o := f.offer(); cpusOf(o) != 4 { // more than was refused
		t.Errorf("offer: %v", o)
	}
}

func TestOffersAreNeverShared(t *testing.T) {
	m, f := start(t, localmesos.Options{Agents: 4})
	testutil.WaitUntil(t, "four offers", func() bool { return m.Frameworks()[0].Offers == 4 })
	g := subscribe(t, m.Addr(), codecs.MediaTypeJSON, aware())
	seen := map[string]bool{}
	for range 4 {
		o := f.offer() // f came first and holds all offers
		if seen[o.AgentID.Value] {
			t.Fatalf("agent offered twice: %v", o)
		}
		seen[o.AgentID.Value] = true
		f.decline(o, refuseFor(time.Hour))
	}
	for range 4 {
		g.offer()
	}
	f.silent(scheduler.Event_OFFERS)
}

func TestReservedResourcesGoToTheirRole(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{Resources: "cpus:1;mem:100;cpus(eng):2;mem(eng):200"})
	roles := func(info *mesos.FrameworkInfo, roles ...string) *mesos.FrameworkInfo { info.Roles = roles; return info }
	eng := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, roles(aware(), "eng"))
	o := eng.offer()
	assert.Equal(t, "the CPUs offered to eng", cpusOf(o), 3)
	assert.Equal(t, "the role of the offer to eng", o.AllocationInfo.GetRole(), "eng")
	task := shell("reserved", "true")
	task.AgentID, task.Resources = o.AgentID, resourcesOf(2, 32)
	role := "eng"
	task.Resources[0].Role = &role
	eng.accept(refuseFor(time.Hour), []mesos.OfferID{o.ID}, task)
	eng.until("reserved", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	eng.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
	ops := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, roles(aware(), "ops"))
	o = ops.offer()
	assert.Equal(t, "the CPUs offered to ops", cpusOf(o), 1)
	assert.Equal(t, "the role of the offer to ops", o.AllocationInfo.GetRole(), "ops")
	ops.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
	refined := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, roles(aware(mesos.FrameworkInfo_Capability_RESERVATION_REFINEMENT), "eng"))
	i := slices.IndexFunc(refined.offer().Resources, func(r mesos.Resource) bool { return len(r.Reservations) == 1 && *r.Reservations[0].Role == "eng" })
	if i < 0 {
		t.Error("a framework that knows refinement saw no reservations")
	}
}

func TestEachRoleGetsItsOffers(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{Agents: 1})
	info := aware()
	info.Roles = []string{"a", "b"}
	f := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, info)
	o := f.offer()
	f.decline(o, refuseFor(time.Hour)) // only for that role
	p := f.offer()
	if o.AllocationInfo.GetRole() == p.AllocationInfo.GetRole() {
		t.Fatalf("both for role %q", o.AllocationInfo.GetRole())
	}
	f.call(&scheduler.Call{Type: scheduler.Call_REVIVE, Revive: &scheduler.Call_Revive{Roles: []string{o.AllocationInfo.GetRole()}}})
	f.decline(p, refuseFor(time.Hour))
	if q := f.offer(); q.AllocationInfo.GetRole() != o.AllocationInfo.GetRole() {
		t.Errorf("revived role got nothing")
	}
}

func TestGPUsNeedTheCapability(t *testing.T) {
	m, f := start(t, localmesos.Options{Resources: "cpus:1;mem:100;gpus:2"})
	f.silent(scheduler.Event_OFFERS)
	g := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware(mesos.FrameworkInfo_Capability_GPU_RESOURCES))
	if n, _ := resources.GPUs(g.offer().Resources...); n != 2 {
		t.Errorf("%d GPUs", n)
	}
}

func TestSeveralOffersOfOneAgentMakeOneLaunch(t *testing.T) {
	_, f := start(t, localmesos.Options{Resources: "cpus:2;mem:200"})
	half := shell("half", "sleep 100")
	half.Resources = resourcesOf(1, 100)
	f.launch(half)
	f.until("half", mesos.TASK_STARTING, mesos.TASK_RUNNING)
	o := f.offer() // one half, held while the other becomes free
	f.kill("half", 0)
	f.until("half", mesos.TASK_KILLING, mesos.TASK_KILLED)
	p := f.offer()
	whole, small := shell("whole", "true"), shell("too-much", "true")
	whole.Resources, whole.AgentID, small.AgentID = resourcesOf(2, 150), o.AgentID, o.AgentID
	f.accept(noFilter, []mesos.OfferID{o.ID, p.ID}, whole, small)
	if s := f.until("too-much", mesos.TASK_ERROR); !strings.Contains(s.GetMessage(), "is more than available") {
		t.Errorf("message: %s", s.GetMessage())
	}
	f.until("whole", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
}
