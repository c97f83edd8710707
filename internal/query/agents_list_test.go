package query

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// master is a Mesos master with many agents.
type master struct {
	asked  int
	takes  time.Duration
	err    error
	agents []mesosapi.Agent
}

func (m *master) ask(ctx context.Context) ([]mesosapi.Agent, error) {
	m.asked++
	select {
	case <-time.After(m.takes):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if m.err != nil {
		return nil, m.err
	}
	return m.agents, nil
}

// newMaster returns a master with n agents, half of them in rack a. The first three are drained,
// unreachable for an hour, and for a week.
func newMaster(n int) *master {
	m := &master{}
	for i := range n {
		m.agents = append(m.agents, mesosapi.Agent{
			ID: fmt.Sprintf("S%d", i), Host: fmt.Sprintf("host-%d", i), State: mesosapi.Active, Since: time.Now(),
			Attributes: map[string]any{"rack": string(rune('a' + i%2)), "level": 2.0},
			Resources:  []mesosapi.Resource{{Name: "cpus", Role: "*", Total: 4, Used: 0.1}, {Name: "cpus", Role: "etl", Total: 2}},
		})
	}
	m.agents[0].State = mesosapi.Drained
	m.agents[1] = mesosapi.Agent{ID: "S1", State: mesosapi.Unreachable, Since: time.Now().Add(-time.Hour)}
	m.agents[2] = mesosapi.Agent{ID: "S2", State: mesosapi.Gone, Since: time.Now().Add(-7 * 24 * time.Hour)}
	return m
}

func listOf(t *testing.T, m *master) *AgentList {
	l := NewAgentList(AgentListConfig{Fetch: m.ask, View: fsm.New().View, Clock: time.Now})
	t.Cleanup(l.Stop)
	return l
}

func (l *AgentList) must(t *testing.T, params string) api.AgentList {
	t.Helper()
	v, err := url.ParseQuery(params)
	if err != nil {
		t.Fatal(err)
	}
	list, err := l.Agents(t.Context(), Caller{}, v)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestCallersShareOneRequestToTheMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMaster(10)
		m.takes = 100 * time.Millisecond
		l := listOf(t, m)
		for range 50 {
			go l.Agents(t.Context(), Caller{}, nil)
		}
		synctest.Wait()
		time.Sleep(time.Second)
		first := l.must(t, "")
		assert.Equal(t, "requests to the master", m.asked, 1)
		assert.Equal(t, "the age of the first answer", time.Since(first.AsOf), 900*time.Millisecond)
		time.Sleep(time.Hour)
		if m.asked != 1 {
			t.Errorf("asked %d times although nobody looks", m.asked)
		}

		m.takes = 3 * time.Second // it is busy
		began := time.Now()
		old := l.must(t, "")
		assert.Equal(t, "the wait for a busy master", time.Since(began), refreshTimeout)
		if len(old.Agents) == 0 {
			t.Fatal("the agents while the master is busy: got none, want those of the old answer")
		}
		if time.Since(old.AsOf) < time.Hour {
			t.Errorf("the age of the old answer: got %v, want at least an hour", time.Since(old.AsOf))
		}
		time.Sleep(20 * time.Second)
		fresh := l.must(t, "")
		assert.Equal(t, "requests to the master after the refresh", m.asked, 2)
		if time.Since(fresh.AsOf) > time.Minute {
			t.Errorf("the age of the fresh answer: got %v, want at most a minute", time.Since(fresh.AsOf))
		}

		time.Sleep(time.Minute)
		m.takes, m.err = 0, errors.New("connection refused")
		for range 3 { // the last response remains
			away := l.must(t, "")
			assert.Equal(t, "requests to the master once it is away", m.asked, 3)
			assert.Equal(t, "the problem", away.Problem, "connection refused")
			assert.Equal(t, "whether the list comes from the log", away.FromLog, false)
			if len(away.Agents) == 0 {
				t.Error("the agents while the master is away: got none, want those of the last answer")
			}
		}
		time.Sleep(minCacheTime)
		if m.err = nil; l.must(t, "").Problem != "" {
			t.Error("the problem is still reported")
		}
	})
}

func TestOutsidersGetOnlyTheIDsAndAmountsOfPrivateJobs(t *testing.T) {
	n := fake.NewState()
	n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
	var apps api.AppList
	for _, queue := range []string{"finance", "open"} {
		driver := &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "driver of " + queue, Queue: queue, User: "ann", Cores: 1}
		n.Launch(n.Apply(fsmpb.NumberSubmitDriver, driver).DriverId, fsmpb.TaskRunning)
		n.Apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App: &fsmpb.RegisterApp{AppId: queue, FrameworkId: queue}, FailoverTimeoutMs: 1000, FineGrained: true,
			RegisteredBy: "ann", Queue: queue,
		})
		subscribed := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: queue}
		n.Apply(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: queue, Event: subscribed})
		n.Apply(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
			AppId: queue, Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a", Host: "h", Cpus: 1, Name: "task of " + queue}},
			Executors: []*fsm.AgentExecutor{{AgentId: "a", Host: "h", Cpus: 1, MemMib: 512}},
		})
		apps.Applications = append(apps.Applications, api.AppStatus{
			ID: queue, State: api.AppRunning, Exclusions: []api.AppExclusion{{AgentID: "a", Reason: "exclusion of " + queue}},
		})
	}
	m := &master{agents: []mesosapi.Agent{{ID: "a", Host: "h", State: mesosapi.Active}}}
	l := NewAgentList(AgentListConfig{Fetch: m.ask, View: n.State.View, Apps: func(*fsm.View) api.AppList { return apps }, Clock: time.Now})
	defer l.Stop()
	seenBy := func(c Caller) string {
		return fmt.Sprintf("%+v", assert.Must(l.Agents(t.Context(), c, nil)).Agents)
	}
	all := seenBy(Caller{User: "ann", Role: fsm.RoleRead})
	assert.Contains(t, all, "driver of finance", "task of finance", "exclusion of finance")
	assert.Equal(t, "an operator's list", seenBy(Caller{User: "root", Role: fsm.RoleOperate}), all)
	want := strings.NewReplacer("driver of finance", "", "task of finance", "", "exclusion of finance", "").Replace(all)
	assert.Equal(t, "an outsider's list", seenBy(Caller{User: "bob", Role: fsm.RoleSubmit}), want)
	assert.Equal(t, "the list without a caller", fmt.Sprintf("%+v", l.must(t, "").Agents), want)
}

func TestAgentsComeFromTheLogIfTheMasterNeverAnswered(t *testing.T) {
	m := newMaster(10)
	m.err = errors.New("connection refused")
	if list := listOf(t, m).must(t, ""); !list.FromLog || list.Problem == "" || list.Agents == nil {
		t.Errorf("list = %+v, want non-nil agents from the log, and a problem", list)
	}
}

func TestAgentsAreFilteredSortedAndSummed(t *testing.T) {
	l := listOf(t, newMaster(2000))
	all := l.must(t, "")
	assert.Equal(t, "matching agents", all.Matching, 1999)
	assert.Equal(t, "agents on the first page", len(all.Agents), 100)
	assert.Equal(t, "active agents", all.States["ACTIVE"], 1997)
	assert.Equal(t, "unreachable agents", all.States["UNREACHABLE"], 1)
	assert.Equal(t, "agents that are gone", all.States["GONE"], 0)
	// The free cores of a drained agent and those for etl are not for us.
	if r := all.Resources[0]; r != (api.AgentResource{Name: "cpus", Total: 6 * 1998, Others: 199.8, Free: 7788.3}) {
		t.Errorf("first resource = %+v, want cpus with a total of %d, 199.8 for others and 7788.3 free", r, 6*1998)
	}
	for query, want := range map[string]int{
		"q=host-1000": 1, "q=HOST-10": 111, "q=rack:b": 999, "q=rack:b+host-10": 55, "q=level:2": 1998, "q=S1999": 1, "q=nothing": 0,
		"state=drained,unreachable": 2, "state=DRAINED&state=ACTIVE&q=rack:a": 999, "excluded=true": 0,
	} {
		if got := l.must(t, query).Matching; got != want {
			t.Errorf("%s: %d, want %d", query, got, want)
		}
	}
	if second, tenth := all.Agents[1].Host, all.Agents[8].Host; second != "host-3" || tenth != "host-10" {
		t.Errorf("agents 1 and 8 are %s and %s, want host-3 and host-10", second, tenth)
	}
	seen, last := map[string]bool{}, ""
	for cursor := ""; ; {
		page := l.must(t, "limit=300&cursor="+cursor)
		for _, a := range page.Agents {
			seen[a.ID], last = true, a.ID
		}
		if cursor = page.NextCursor; cursor == "" {
			break
		}
	}
	assert.Equal(t, "agents on all pages", len(seen), all.Matching)
	assert.Equal(t, "the last agent, which is the lost one", last, "S1")
	for params, says := range map[string]string{
		"state=BROKEN": "use ACTIVE", "limit=0": "from 1 to 1000", "limit=x": "from 1", "cursor=%21": "invalid cursor", "excluded=perhaps": "true or false",
	} {
		v, _ := url.ParseQuery(params)
		if _, err := l.Agents(t.Context(), Caller{}, v); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("query %s: got error %v, want one with %q", params, err, says)
		}
	}
}

func TestMaintenanceFollowsTheRuleOfPlacement(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	window := func(begin, end time.Duration) mesosapi.Window {
		return mesosapi.Window{Begin: now.Add(begin), End: now.Add(end)}
	}
	for name, tc := range map[string]struct {
		window mesosapi.Window
		state  string
		shown  bool
	}{
		"next month":         {window(30*day, 31*day), api.AgentActive, true},
		"in half an hour":    {window(30*time.Minute, day), api.AgentMaintenance, true},
		"now":                {window(-day, day), api.AgentMaintenance, true},
		"without an end":     {mesosapi.Window{Begin: now.Add(-day)}, api.AgentMaintenance, true},
		"over":               {window(-2*day, -day), api.AgentActive, false},
		"without a duration": {window(-day, -day), api.AgentActive, false},
	} {
		m := newMaster(4)
		m.agents = m.agents[3:]
		m.agents[0].Maintenance = tc.window
		l := listOf(t, m)
		list, works := l.must(t, ""), tc.state == api.AgentActive
		if a := list.Agents[0]; a.State != tc.state || (a.Maintenance != nil) != tc.shown {
			t.Errorf("%s: agent = %+v, want state %s and maintenance shown = %t", name, a, tc.state, tc.shown)
		}
		if (list.Resources[0].Free > 0) != works {
			t.Errorf("%s: resource = %+v, want some of it free = %t", name, list.Resources[0], works)
		}
	}
}

func TestAPageHasAtMostAThousandAgents(t *testing.T) {
	l := listOf(t, newMaster(3))
	l.must(t, "limit=1000")
	_, err := l.Agents(t.Context(), Caller{}, url.Values{"limit": {"1001"}})
	assert.ErrorContains(t, err, "from 1 to 1000")
}
