package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// clocks are those of a cluster's nodes, in seconds ahead of this machine's.
type clocks struct {
	t     *testing.T
	dir   string
	cl    *client.Client
	known map[string]bool // schedules
}

func (k clocks) file(node int) string { return filepath.Join(k.dir, fmt.Sprintf("clock-%d", node)) }

func (k clocks) set(node int, ahead time.Duration) {
	k.t.Helper()
	path := k.file(node)
	if err := os.WriteFile(path+".new", fmt.Append(nil, int64(ahead/time.Second)), 0o600); err != nil {
		k.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		k.t.Fatal(err)
	}
}

// startWithClocks starts nodes whose clocks can be changed.
func startWithClocks(t *testing.T) (*cluster, clocks) {
	t.Helper()
	program := fixture.Require(t, buildWithClock)
	k := clocks{t: t, dir: shortDir(t), known: map[string]bool{}}
	c := start(t, devcluster.Options{Binary: program, DataDir: filepath.Join(k.dir, "data"), Place: func(node int) (string, []string) {
		return "127.0.0.1", []string{"env", clockEnv + "=" + k.file(node)}
	}})
	k.cl = c.client(t)
	return c, k
}

// schedule creates a schedule of drivers that end at once.
func (k clocks) schedule(name, cron, timezone string) {
	k.t.Helper()
	s := api.NewSchedule{ScheduleTimes: api.ScheduleTimes{Cron: cron, Timezone: timezone, Keep: 1000, Overlap: "allow"}, Submission: api.CreateRequest{
		EnvironmentVariables: map[string]string{}, SparkProperties: map[string]string{
			"spark.app.name": name, "spark.mesos.dispatcher.command": "true", "spark.driver.cores": "0.1", "spark.driver.memory": "32m", "spark.mesos.driver.memoryOverhead": "0",
		},
	}}
	if _, err := k.cl.SetSchedule(k.t.Context(), name, s, ""); err != nil {
		k.t.Fatal(err)
	}
	k.known[name] = true
}

// runs returns the times of a schedule's runs, oldest first.
func (k clocks) runs(name string) (times []time.Time) {
	k.t.Helper()
	list, err := k.cl.ScheduleRuns(k.t.Context(), name)
	if err != nil {
		k.t.Fatal(err)
	}
	for _, d := range list.Drivers {
		times = append(times, *d.ScheduledFor)
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// Clocks jump while a schedule runs each second, and for nights in which they change on purpose.
func TestRealClockChangesNeitherSkipNorRepeatScheduledRuns(t *testing.T) {
	c, k := startWithClocks(t)
	leader := c.ready(t)
	k.schedule("seconds", "@every 1s", "")
	until := func(when time.Time) {
		t.Helper()
		eventually(t, "runs until "+when.String(), func() string {
			if runs := k.runs("seconds"); len(runs) == 0 || runs[len(runs)-1].Before(when) {
				return fmt.Sprint(runs)
			}
			return ""
		})
	}
	// The leader's clock is wrong for a while. Each period still has its run, and on time.
	const period = 5 * time.Second // a leader that stalls for a whole period misses a run
	k.schedule("steady", "@every "+period.String(), "")
	for _, jump := range []time.Duration{0, 5 * time.Minute, 0, -5 * time.Minute, 0} {
		k.set(leader, jump)
		until(time.Now().Add(period))
	}
	times := k.runs("steady")
	for i, at := range times[1:] {
		if at.Sub(times[i]) != period {
			t.Errorf("the run after %s: got %s, want it %v later", times[i], at, period)
		} else if at.After(time.Now()) {
			t.Errorf("the run after %s: got %s, want a time that is not in the future", times[i], at)
		}
	}

	// In spring, there is no half past two, and in autumn there are two. The dates must lie in the future.
	for _, night := range []struct{ name, from, to, want string }{
		{"spring", "2049-03-28T00:59:58Z", "2049-03-28T01:00:02Z", ""},
		{"spring", "2049-03-28T01:29:58Z", "2049-03-28T01:30:02Z", "2049-03-28T01:30:00Z"},
		{"spring", "2049-03-29T00:29:58Z", "2049-03-29T00:30:02Z", "2049-03-29T00:30:00Z"},
		{"autumn", "2049-10-31T00:29:50Z", "2049-10-31T00:30:02Z", "2049-10-31T00:30:00Z"},
		{"autumn", "2049-10-31T01:29:58Z", "2049-10-31T01:30:02Z", ""},
		{"autumn", "2049-11-01T01:29:58Z", "2049-11-01T01:30:02Z", "2049-11-01T01:30:00Z"},
	} {
		from, to := instant(t, night.from), instant(t, night.to)
		var before int
		if k.known[night.name] {
			before = len(k.runs(night.name))
		}
		for i := range c.nodes() {
			k.set(i, time.Until(from))
		}
		until(from)
		if !k.known[night.name] {
			k.schedule(night.name, "30 2 * * *", "Europe/Berlin")
		}
		until(to)
		var want []time.Time
		if night.want != "" {
			want = []time.Time{instant(t, night.want)}
		}
		if runs := k.runs(night.name)[before:]; !slices.EqualFunc(runs, want, time.Time.Equal) {
			t.Errorf("runs from %s to %s: %v, want %v", night.from, night.to, runs, want)
		}
	}
}

func instant(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}
