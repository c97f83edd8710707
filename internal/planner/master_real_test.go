package planner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	testtasks "github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// comparison compares the room that the planner counts on with what a real Mesos offers to a role.
type comparison struct {
	*realmesos.Mesos
	t      *testing.T
	role   string
	client mesosapi.Client
	agents *AgentTracker
	now    time.Time
}

func newComparison(t *testing.T, role string, options realmesos.Options) *comparison {
	m := realmesos.Require(t, options)
	agents := NewAgentTracker(fsm.New().View(), OfferScope{})
	return &comparison{Mesos: m, t: t, role: role, client: mesosapi.Client{Master: m.URL}, agents: agents, now: time.Now()}
}

func (c *comparison) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *comparison) setQuota(config string) {
	call := `{"type":"UPDATE_QUOTA","update_quota":{"force":true,"quota_configs":[` + config + `]}}`
	if err := c.client.Call(c.t.Context(), c.URL()+"/api/v1", []byte(call), new(any)); !errors.Is(err, io.EOF) {
		c.must(err)
	}
}

// firstOffers returns the first round of offers to a new framework.
func (c *comparison) firstOffers() []mesos.Offer {
	info, err := scheduler.Framework{User: "root", Name: "comparison", Roles: []string{c.role}}.Info()
	c.must(err)
	client, err := scheduler.New(scheduler.Config{Master: c.Addr(), Framework: info, Logger: slog.New(slog.DiscardHandler)})
	c.must(err)
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	go func() { _ = client.Run(ctx) }()
	var first []mesos.Offer
	for event := range client.Events() {
		if e, ok := event.(scheduler.EventOffers); ok && first == nil {
			first = e.Offers
			cancel()
		}
	}
	if first == nil {
		c.t.Fatal("Mesos has made no offer")
	}
	c.agents.ObserveOffers(OfferScope{}, first, c.now)
	return first
}

// counted asks the master, and returns the cores that a plan then counts on.
func (c *comparison) counted() float64 {
	s := &Snapshot{Rules: Rules{Role: c.role}, View: fsm.New().View(), Now: c.now, WallTime: time.Now()}
	roles, err := c.client.Roles(c.t.Context())
	c.must(err)
	listed, err := c.client.Agents(c.t.Context())
	if len(listed) == 0 {
		c.t.Fatalf("no agents are listed: %v", err)
	}
	s.Master = NewMasterState(c.role, MasterResponse{Roles: roles, Agents: listed, Partial: err != nil, Before: s, After: s})
	c.agents.ObserveMaster(s.Master, s, c.now.Add(time.Minute))
	s.Agents = c.agents.Snapshot()
	p := newPlanning(s)
	var sum room.Size
	for i := range s.Agents.Inventory().Schedulable.All() {
		sum = sum.Plus(p.ledgerAt(i).free(OfferScope{}))
	}
	for _, in := range p.quotasOf("") {
		sum = sum.Min(in.free(OfferScope{}))
	}
	return sum.Cores()
}

// wantCores checks that Mesos offers this many cores, and that the planner comes to count on as many.
func (c *comparison) wantCores(want float64) {
	c.t.Helper()
	c.counted()
	var offered room.Size
	for _, o := range c.firstOffers() {
		offered = offered.Plus(room.OfResources(o.Resources))
	}
	c.now = c.now.Add(OfferTTL)
	if counted := c.counted(); counted != want || offered.Cores() != want {
		c.t.Errorf("Mesos offers %g cores and the planner counts on %g, want %g", offered.Cores(), counted, want)
	}
}

func TestRealMesosHidesTheWorkOfRolesThatWeMayNotView(t *testing.T) {
	const acls = `MESOS_ACLS={"view_roles":[{"principals":{"type":"ANY"},"roles":{"type":"NONE"}}]}`
	c := newComparison(t, "batch", realmesos.Options{Separate: true, Env: []string{acls}})
	other := testtasks.Subscribe(t, c.Addr())
	other.AwaitOffer(4)
	c.must(other.Suppress(t.Context()))
	other.Launch("hidden", mesos.TaskInfo{Command: &mesos.CommandInfo{Value: new("sleep 600")}})
	other.WaitState("hidden", mesos.TASK_RUNNING)
	c.wantCores(3.9)
}

func TestRealMesosKeepsAGuaranteeFromNestedRoles(t *testing.T) {
	for role, want := range map[string]float64{"eng": 4, "eng/a": 1, "web": 1} {
		t.Run(role, func(t *testing.T) {
			c := newComparison(t, role, realmesos.Options{})
			c.setQuota(`{"role":"eng","guarantees":{"cpus":{"value":3}}}`)
			c.wantCores(want)
		})
	}
}

func TestRealMesosChargesUnusedReservationsToAQuota(t *testing.T) {
	for role, want := range map[string]float64{"eng": 4, "eng/a": 1} {
		t.Run("reserved for "+role, func(t *testing.T) {
			c := newComparison(t, "eng", realmesos.Options{Resources: "cpus:8;mem:4096;cpus(" + role + "):3"})
			c.setQuota(`{"role":"eng","limits":{"cpus":{"value":4}}}`)
			c.wantCores(want)
		})
	}
}

func TestRealMesosOffersARoleItsReservationWhenOthersUseUpItsQuota(t *testing.T) {
	c := newComparison(t, "eng", realmesos.Options{Resources: "cpus:8;mem:4096;cpus(eng):3;cpus(eng/a):4"})
	c.setQuota(`{"role":"eng","limits":{"cpus":{"value":4}}}`)
	c.wantCores(3)
}

func TestRealMesosDoesNotOfferUsRefinedReservations(t *testing.T) {
	c := newComparison(t, "eng/a", realmesos.Options{Resources: "cpus:1;mem:4096;cpus(eng):3"})
	listed, err := c.client.Agents(t.Context())
	c.must(err)
	call := fmt.Sprintf(`{"type":"RESERVE_RESOURCES","reserve_resources":{"agent_id":{"value":%q},"resources":[{"name":"cpus","type":"SCALAR",
		"scalar":{"value":2},"reservations":[{"type":"STATIC","role":"eng"},{"type":"DYNAMIC","role":"eng/a"}]}]}}`, listed[0].ID)
	if err := c.client.Call(t.Context(), c.URL()+"/api/v1", []byte(call), new(any)); !strings.Contains(fmt.Sprint(err), "responded 202") {
		t.Fatalf("the reservation was not accepted: %v", err)
	}
	c.wantCores(2)
}

func TestRealMesosListsAgentsThatItNeverOffers(t *testing.T) {
	whitelist := filepath.Join(t.TempDir(), "whitelist")
	if err := os.WriteFile(whitelist, []byte("127.0.0.1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	newComparison(t, "batch", realmesos.Options{
		Separate: true, PerAgent: []realmesos.AgentOptions{{}, {Hostname: "localhost"}}, Env: []string{"MESOS_WHITELIST=" + whitelist},
	}).wantCores(4)
}

func TestRealMesosDoesNotOfferUsAgentsInOtherRegions(t *testing.T) {
	in := func(region string) string {
		return fmt.Sprintf(`MESOS_DOMAIN={"fault_domain":{"region":{"name":%q},"zone":{"name":"a"}}}`, region)
	}
	for region, want := range map[string]float64{"home": 8, "abroad": 4} {
		t.Run(region, func(t *testing.T) {
			c := newComparison(t, "batch", realmesos.Options{
				Separate: true, PerAgent: []realmesos.AgentOptions{{}, {Env: []string{in(region)}}}, Env: []string{in("home")},
			})
			c.setQuota(`{"role":"batch","limits":{"cpus":{"value":10}}}`)
			c.wantCores(want)
		})
	}
}

// withoutRegistry is a proxy that does not pass on requests for the master's registry.
type withoutRegistry struct{}

func (withoutRegistry) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/registry") {
		return nil, errors.New("forbidden")
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestRealMesosListsMaintenanceOnlyInItsRegistry(t *testing.T) {
	c := newComparison(t, "batch", realmesos.Options{})
	c.must(realmesos.ScheduleMaintenance(t.Context(), c.URL(), time.Now()))
	c.firstOffers()
	if n := c.counted(); n != 0 {
		t.Errorf("with the registry, the planner counts on %g cores, want 0", n)
	}
	c.client.HTTP = &http.Client{Transport: withoutRegistry{}}
	if n := c.counted(); n != 0 {
		t.Errorf("without the registry, the planner counts on %g cores, want 0", n)
	}
	c.client.HTTP = nil
	c.must(realmesos.ScheduleMaintenance(t.Context(), c.URL(), time.Time{}))
	if n := c.counted(); n != 4 {
		t.Errorf("after the maintenance is called off, the planner counts on %g cores, want 4", n)
	}
}
