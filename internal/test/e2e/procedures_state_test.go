package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the rows of everythingStored whose fields no route shows exactly.

// state returns the replicated state, from a new backup.
func (c *campaign) state(t *testing.T) *fsm.View {
	t.Helper()
	c.must(t, "cluster snapshot save state.snap")
	archive, err := os.ReadFile(filepath.Join(c.cluster.dir, "state.snap"))
	assert.NoError(t, err)
	var snapshot bytes.Buffer
	_, err = raftstore.ReadArchive(bytes.NewReader(archive), &snapshot, "", "")
	state := fsm.New()
	assert.NoError(t, errors.Join(err, state.Restore(&snapshot)))
	return state.View()
}

// awaitOutput runs a command of the program until it prints a text.
func (c *campaign) awaitOutput(t *testing.T, command, want string) {
	t.Helper()
	eventually(t, command+" to print "+want, func() string {
		if out := c.must(t, command); !strings.Contains(out, want) {
			return fmt.Sprintf("it prints %q", out)
		}
		return ""
	})
}

// costlyApp is the application of the long driver. Both keep running, because a busy cluster soon forgets what has ended.
const costlyApp = "costly"

// runCostlyExecutor runs one executor that fetches its driver's upload, and notes what it has cost.
func (c *campaign) runCostlyExecutor(t *testing.T) {
	app, closeDriver, err := application(costlyApp)
	assert.NoError(t, err)
	t.Cleanup(closeDriver)
	app.SparkHome = c.spark
	app.FailoverTimeoutMs = time.Hour.Milliseconds()
	app.Properties["spark.mesos.driver.frameworkId"] = importedFramework + "-" + c.longDriver
	_, _, err = c.api.RegisterApp(t.Context(), app, client.NewKey(), 10*time.Second)
	assert.NoError(t, err)
	c.awaitOutput(t, "apps executors "+costlyApp, "RUNNING")
	c.must(t, "apps scale "+costlyApp+" 0")
	list, err := c.api.AppExecutors(t.Context(), costlyApp)
	assert.NoError(t, err)
	for _, e := range list.Executors {
		c.must(t, "apps kill "+costlyApp+" "+e.ID)
	}
	c.awaitOutput(t, "apps status --json "+costlyApp, `"live": 0`)
	a, _ := c.state(t).App(costlyApp)
	c.spent = a.Spent
}

func (c *campaign) checkCostlyExecutor(t *testing.T) {
	v := c.state(t)
	d, _ := v.Driver(c.longDriver)
	if _, spent := v.Cost(d, time.Now().UnixMilli()); spent.CoreMs == 0 || !proto.Equal(spent, c.spent) {
		t.Errorf("the executors of %s have cost %v, want %v, and more than nothing", d.ID, spent, c.spent)
	}
	if e, found := v.Executor(costlyApp, "0"); !found || !e.Uploads {
		t.Errorf("got the executor %+v, want one that has fetched uploads", e)
	}
}

const weeklyCron = "0 2 * 11 MON"

// backfillWithAnotherRule runs one time of a paused schedule, and leaves it waiting to run again with a new expression.
func (c *campaign) backfillWithAnotherRule(t *testing.T) {
	const day = " --from 2019-11-11 --to 2019-11-11"
	c.must(t, "schedule set report --cron '0 2 * 11 *' --timezone UTC -- "+small+" --command true")
	c.must(t, "schedule pause report")
	c.must(t, "schedule backfill report --ignore-pause"+day)
	c.awaitOutput(t, "schedule times report --json"+day, `"succeeded"`)
	c.must(t, "schedule update report --cron '"+weeklyCron+"'")
	c.must(t, "schedule backfill report"+day)
}

// checkBackfill checks that the time keeps its new expression. Going back in time stops the backfill, and moves the
// expression to the outcomes.
func (c *campaign) checkBackfill(t *testing.T) {
	ms := time.Date(2019, time.November, 11, 2, 0, 0, 0, time.UTC).UnixMilli()
	s, _ := c.state(t).Schedule("report")
	wentBack := s.RestoredFromMs != 0
	surely := slices.ContainsFunc(c.restores, func(r restore) bool { return r.known })
	if (surely && !wentBack) || (wentBack && len(c.restores) == 0) {
		t.Errorf("the schedule was restored from the time %d, but the restores are %+v", s.RestoredFromMs, c.restores)
	}
	want := []fsm.BackfillRule{{Cron: weeklyCron, Timezone: "UTC", TimesMs: []int64{ms}}}
	if wentBack {
		want = nil
		if rule := scheduleoutcome.Decode(s.Outcomes).Rule(ms); rule.Cron != weeklyCron {
			t.Errorf("the stopped backfill has left the rule %+v, want %s", rule, weeklyCron)
		}
	}
	if !reflect.DeepEqual(s.Backfill.Rules, want) {
		t.Errorf("the backfill has the rules %+v, want %+v", s.Backfill.Rules, want)
	}
}
