package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// TestHostedApplicationOutlivesTheLeaderOnEachMesos uses executors that do
// nothing, and checks that none of them is started twice. Its driver has only the secret from
// the registration.
func TestHostedApplicationOutlivesTheLeaderOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		opts.NodeArgs = withTokens(t)
		c := start(t, opts)
		c.ready(t)
		home := filepath.Join(c.dir, "spark")
		script := fmt.Sprintf("#!/bin/sh\necho \"$$ $*\" >> %s/started\nexec sleep 100000\n", home)
		if err := errors.Join(os.MkdirAll(filepath.Join(home, "bin"), 0o755),
			os.WriteFile(filepath.Join(home, "bin", "spark-class"), []byte(script), 0o755)); err != nil {
			t.Fatal(err)
		}
		app := api.Application{
			ID: "pi", Name: "pi", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7000", SparkHome: home,
			Properties: map[string]string{
				"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": "1", "spark.executor.memory": "512m",
			},
		}
		h := host(t, c, app)
		h.scale(3)
		h.running(3)
		before := startedExecutors(t, home, 3)

		dead := h.killLeader()
		h.scale(5)
		h.do(h.client.KillExecutors(t.Context(), "pi", "1"))
		eventually(t, "executor 1 to end", func() string {
			if syscall.Kill(before["1"], 0) == nil {
				return "it lives"
			}
			return ""
		})
		ids := h.running(5)
		after := startedExecutors(t, home, 6)
		for id, pid := range before {
			if after[id] != pid {
				t.Errorf("the process of executor %s: got %d, want %d as before; of %v run %v", id, after[id], pid, after, ids)
			} else if id != "1" && syscall.Kill(pid, 0) != nil {
				t.Errorf("process %d of executor %s has ended, want it alive; of %v run %v", pid, id, after, ids)
			}
		}
		h.restart(t, dead)
		st, known, err := h.again()
		assert.NoError(t, err)
		assert.Equal(t, "whether the application is known when it registers again", known, true)
		assert.Equal(t, "the application's ID when it registers again", st.ID, "pi")
		h.client = h.client.ForApp(st) // the secret is the same at the next leader
		h.do(h.client.StopApp(t.Context(), "pi", "done"))
		eventually(t, "the end of the application", func() string {
			st, err := h.client.App(t.Context(), "pi")
			if err != nil {
				return err.Error()
			}
			if !st.Over() || st.Live > 0 {
				return st.State
			}
			return ""
		})
		eventually(t, "the processes to end", func() string {
			for id, pid := range startedExecutors(t, home, 6) {
				if syscall.Kill(pid, 0) == nil {
					return "executor " + id + " lives"
				}
			}
			return ""
		})
	})
}

// startedExecutors waits until the script has recorded n executors, and returns
// their processes.
func startedExecutors(t *testing.T, home string, n int) map[string]int {
	t.Helper()
	pids := make(map[string]int)
	eventually(t, fmt.Sprint(n, " processes"), func() string {
		data, _ := os.ReadFile(filepath.Join(home, "started"))
		lines := strings.Count(string(data), "\n")
		clear(pids)
		for line := range strings.Lines(string(data)) {
			words := strings.Fields(line)
			if i := slices.Index(words, "--executor-id"); i >= 0 && i+1 < len(words) {
				pids[words[i+1]], _ = strconv.Atoi(words[0])
			}
		}
		if lines > len(pids) {
			t.Fatalf("an executor was started twice:\n%s", data)
		}
		if lines < n {
			return fmt.Sprint(lines, " are noted")
		}
		return ""
	})
	return pids
}

// The leader dies, and the next one subscribes a thousand frameworks again.
// Cluster mode continues meanwhile.
func TestAThousandApplicationsOutliveTheirLeader(t *testing.T) {
	many := 1000
	if raceEnabled {
		many = 100
	}
	c := start(t, devcluster.Options{})
	var servers []string
	for i := range c.nodes() {
		servers = append(servers, c.rest(i))
	}
	cl, err := client.New(client.Config{Servers: servers, RetryFor: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	var g errgroup.Group
	g.SetLimit(16)
	for i := range many {
		g.Go(func() error {
			_, _, err := cl.RegisterApp(t.Context(), api.Application{
				ID: fmt.Sprint("app-", i), Name: "app", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7000", SparkHome: "/spark",
				Properties: map[string]string{"spark.dynamicAllocation.enabled": "true"}, FailoverTimeoutMs: time.Hour.Milliseconds(),
			}, "", time.Minute)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	dead := c.ready(t)
	if err := c.Kill(dead); err != nil {
		t.Fatal(err)
	}
	killed := time.Now()
	u, j := newUser(t), newJournal(c.dir)
	leader := c.ready(t)
	id, o, err := u.submit(t.Context(), c.rest(leader), j.runs("meanwhile", "0"), "")
	if o != acknowledged {
		t.Fatal(err)
	}
	eventually(t, "the driver to end", func() string {
		d, err := u.driver(t.Context(), c.rest(leader), id)
		if err != nil || d.State != "FINISHED" {
			return fmt.Sprint(d.State, err)
		}
		return ""
	})
	t.Logf("a new driver had finished %v after the kill", time.Since(killed))
	subscribed := regexp.MustCompile(`msg="subscribed to mesos".* app=(app-\d+)`)
	eventually(t, "all to be served again", func() string {
		served := make(map[string]bool) // by the current leader, which may change
		for _, found := range subscribed.FindAllStringSubmatch(c.log(t, c.ready(t)), -1) {
			served[found[1]] = true
		}
		if len(served) < many {
			return fmt.Sprint(len(served), " are")
		}
		return ""
	})
	c.restart(t, dead)
	t.Logf("all were served again %v after the kill", time.Since(killed))
}
