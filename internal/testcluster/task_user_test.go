package testcluster_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

const lacksJobsUser = "cannot run tasks as the user 'jobs'"

// withTaskUser returns the options for nodes that run as "service", and their tasks as "jobs".
func withTaskUser(agents ...localmesos.AgentOptions) testcluster.Options {
	return testcluster.Options{
		Conf: map[string]string{sparkconf.TaskUser.Name: "jobs", sparkconf.AppUsers.Name: "*"}, User: func() string { return "service" },
		Mesos: localmesos.Options{AgentOptions: agents}, TuneHost: echoExecutors,
	}
}

var withoutJobsUser = localmesos.AgentOptions{MissingUsers: []string{"jobs"}}

func (h *hosting) restartInTurn(nodes ...*testcluster.Node) {
	for _, n := range nodes {
		n.Stop()
		n.Start()
		h.WaitReady()
	}
}

func (h *hosting) settledWarnings() (all string) {
	time.Sleep(5 * time.Second)
	var c api.Cluster
	h.ok("GET", "/v1/cluster", nil, &c)
	for _, n := range c.Nodes {
		all += n.Warning
	}
	return all
}

// wantUser waits for the task with this id, and checks its user.
func (h *hosting) wantUser(frameworkID, id, want string) {
	h.tb.Helper()
	h.Until("task "+id+" to run as "+want, func() bool {
		return slices.ContainsFunc(h.Mesos.Tasks(), func(v localmesos.TaskView) bool {
			return v.FrameworkID == frameworkID && v.ID == id && v.User == want
		})
	})
}

func (h *hosting) submitWith(key string, conf map[string]string) string {
	return h.Submit(h.WaitReady(), testcluster.Submission{Key: key, Command: h.Journal.RunUntilEnd(key), Conf: conf})
}

func (h *hosting) wantDriverUser(id, want string) {
	h.tb.Helper()
	h.wantUser(h.WaitReady().State().Framework().ID, h.WaitDriverState(id, fsm.DriverRunning).Current().TaskID, want)
}

// runFineTasks registers the fine-grained application "a", and launches tasks for a few seconds, or until stop is called.
func (h *hosting) runFineTasks() (frameworkID string, stop func()) {
	st := h.register(application("a", "spark.mesos.coarse", "false", "spark.dynamicAllocation.enabled", "false"))
	ctx, cancel := context.WithTimeout(h.tb.Context(), 5*time.Second)
	go (&taskDriver{hosting: h, running: map[int64]string{}, done: map[string]int{}}).run(ctx)
	return st.ApplicationID, cancel
}

func TestHealthWarnsWhileDriversKeepTheFirstUserOfTheCluster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		user, conf := "root", map[string]string{}
		h := newHosting(t, testcluster.Options{Conf: conf, User: func() string { return user }})
		h.WaitReady()
		if got := h.settledWarnings(); strings.Contains(got, "drivers run as") {
			t.Errorf("a false alarm: %s", got)
		}
		user = "service"
		h.restartInTurn(h.Nodes()...)
		h.wantDriverUser(h.submitWith("before", nil), "root")
		if got := h.settledWarnings(); !strings.Contains(got, `drivers run as "root"`) {
			t.Errorf("got %q, want a warning about root", got)
		}

		conf[sparkconf.TaskUser.Name] = "jobs"
		h.restartInTurn(h.Nodes()...)
		h.wantDriverUser(h.submitWith("after", map[string]string{sparkconf.TaskUser.Name: "root"}), "jobs")
		if got := h.settledWarnings(); strings.Contains(got, "drivers run as") {
			t.Errorf("the warning stays: %s", got)
		}
	})
}

func TestApplicationsOutliveARollingChangeOfTheTaskUser(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		conf := map[string]string{}
		h := newHosting(t, testcluster.Options{Conf: conf, User: func() string { return "service" }})
		h.Node(2).Lead()
		conf[sparkconf.TaskUser.Name] = "jobs"
		h.restartInTurn(h.Node(0))
		id := h.register(application("a")).ApplicationID // with the only node that has the property
		h.scale("a", 1)
		h.wantUser(id, "0", "service")
		h.restartInTurn(h.Others(h.Node(0))...)
		h.scale("a", 2)
		h.running("a", 2)
		h.wantUser(id, "1", "jobs")
		if got := h.status("a").User; got != "jobs" {
			t.Errorf("the status names the user %q, want jobs", got)
		}
	})
}

func TestNoJobEscapesTheTaskUser(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, withTaskUser())
		docker := testcluster.Submission{Key: "docker", Command: "true", Conf: map[string]string{sparkconf.DockerImage.Name: "spark"}}
		a := h.WaitReady().Submit(h.Ctx(), docker)
		if a.Outcome != testcluster.Refused || !strings.Contains(a.Message, sparkconf.AllowedImages.Name) {
			t.Errorf("a driver in Docker: got %+v, want a refusal", a)
		}
		as := func(user string) api.Application {
			a := application(user)
			a.User = user
			return a
		}
		for _, a := range []api.Application{as("service"), as("root"), application("docker", sparkconf.DockerImage.Name, "spark")} {
			if got := h.call("POST", "/v1/apps", a, nil); got != http.StatusBadRequest {
				t.Errorf("%s: got %d, want 400", a.ID, got)
			}
		}
		allowed := h.register(as("analyst")).ApplicationID
		h.scale("analyst", 1)
		h.wantUser(allowed, "0", "analyst")
		fine, stop := h.runFineTasks()
		defer stop()
		h.wantUser(fine, "0", "jobs")
	})
}

func TestAUserThatAllAgentsLackIsReported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, withTaskUser(withoutJobsUser))
		var d api.Driver
		h.ok("GET", "/v1/drivers/"+h.WaitDriverState(h.submitWith("d", nil), fsm.DriverFailed).ID, nil, &d)
		if !strings.Contains(d.Reason, lacksJobsUser) {
			t.Errorf("the driver's reason is %q", d.Reason)
		}
		first := h.settledWarnings()
		if !strings.Contains(first, lacksJobsUser) {
			t.Errorf("health warns of %q, want the user", first)
		}
		h.Node(0).Lead()
		h.register(application("coarse"))
		h.scale("coarse", 1)
		_, stop := h.runFineTasks()
		defer stop()
		for _, id := range []string{"coarse", "a"} {
			h.await(id, "the problem", func(st api.AppStatus) bool { return strings.Contains(st.Problem, lacksJobsUser) })
			if e, _ := h.Node(0).State().Executor(id, "0"); e.State != fsm.ExecutorFailed || !strings.Contains(e.Reason, lacksJobsUser) {
				t.Errorf("%s: got %+v, want a failure that names the user", id, e)
			}
		}
		if got := h.settledWarnings(); got == first || !strings.Contains(got, lacksJobsUser) {
			t.Errorf("health warns of %q, want the later failure of an executor", got)
		}
		if got := query.MissingUser(h.Node(0).State().View(), time.Now().Add(time.Hour)); got != "" {
			t.Errorf("an hour later, health warns of %q", got)
		}
	})
}

func TestADriverFindsTheAgentThatHasItsUser(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, withTaskUser(withoutJobsUser, withoutJobsUser, localmesos.AgentOptions{}, withoutJobsUser))
		h.wantDriverUser(h.submitWith("d", nil), "jobs")
	})
}
