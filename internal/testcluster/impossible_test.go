package testcluster_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func (b *burst) job(pairs ...string) launch.Submission {
	sub := launch.Submission{
		AppResource: filepath.Join(b.home, "job.jar"), MainClass: "Main", Properties: map[string]string{"spark.app.name": "job"},
	}
	for pair := range slices.Chunk(pairs, 2) {
		sub.Properties[pair[0]] = pair[1]
	}
	return sub
}

// stuck returns the reason of each stuck driver, by id.
func (b *burst) stuck() map[string]string {
	var list api.DriverList
	b.ok("GET", "/v1/drivers?stuck=true&why=true", nil, &list)
	reasons := map[string]string{}
	for _, d := range list.Drivers {
		reasons[d.ID] = d.Reason
	}
	return reasons
}

func TestAnExecutorThatFitsNowhereIsReportedInEveryWay(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{"spark.mesos.dispatcher.reserveForExecutors": "false"})
		s, ctx := b.WaitReady().Inside().Service(), b.Ctx()
		b.Until("offers", func() bool { return assert.Must(s.DryRun(ctx, b.job(), "")).Placement.Fits == 2 })
		for want, job := range map[string]launch.Submission{
			"44 GiB":  b.job("spark.executor.memory", "40g"),
			"40 cpus": b.job("spark.executor.cores", "40"),
			"41 GiB":  b.job("spark.executor.memoryOverhead", "40g"),
			"rak:r1":  b.job("spark.mesos.constraints", "rak:r1"),
			"5 cpus":  b.job("spark.mesos.coarse", "false", "spark.task.cpus", "4"),
		} {
			placement := assert.Must(s.DryRun(ctx, job, "")).Placement
			assert.Equal(t, want+": the dry run says never", placement.Never, true)
			assert.Contains(t, placement.Reason, "it needs an executor", want)
			diff := assert.Must(s.DiffSchedule(ctx, "nightly", dispatcher.ScheduleTimes{Cron: "@daily"}, job, ""))
			assert.Contains(t, fmt.Sprint(diff.Warnings), placement.Reason)
			receipt := assert.Must(s.Submit(ctx, job, dispatcher.Request{}))
			assert.Contains(t, fmt.Sprint(receipt.Warnings), placement.Reason)
			b.WaitDriverState(receipt.DriverID, fsm.DriverRunning)
			assert.Equal(t, want+": why it is stuck", b.stuck()[receipt.DriverID], placement.Reason)
		}
		for name, job := range map[string]launch.Submission{
			"a large executor":  b.job("spark.executor.memory", "14g", "spark.executor.cores", "4"),
			"a local driver":    b.job("spark.executor.memory", "40g", launch.KeyDriverMaster, "local[2]"),
			"a shell command":   b.job("spark.mesos.constraints", "rack=r1", launch.KeyCommand, "true"),
			"a disabled option": b.job("spark.memory.offHeap.size", "40g"),
		} {
			assert.Equal(t, name+": the dry run says never", assert.Must(s.DryRun(ctx, job, "")).Placement.Never, false)
		}
		other := b.job("spark.executor.memory", "40g", "spark.mesos.role", "other")
		b.Until("the master's list", func() bool { return assert.Must(s.DryRun(ctx, other, "")).Placement.Never })
	})
}

func TestMalformedSettingsOfExecutorsAreRefused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{})
		s, ctx := b.WaitReady().Inside().Service(), b.Ctx()
		for key, value := range map[string]string{
			"spark.mesos.constraints": "rack=r1", "spark.executor.cores": "two", "spark.executor.memoryOverhead": "lots",
			"spark.cores.max": "1", "spark.mesos.task.labels": "a:b:c",
		} {
			job := b.job("spark.executor.cores", "2", key, value)
			_, errDryRun := s.DryRun(ctx, job, "")
			_, errSubmit := s.Submit(ctx, job, dispatcher.Request{})
			_, errSchedule := s.SetSchedule(ctx, "nightly", dispatcher.ScheduleTimes{Cron: "@daily"}, job, 0, dispatcher.Request{})
			for _, err := range []error{errDryRun, errSubmit, errSchedule} {
				assert.ErrorContains(t, err, key+": ")
			}
		}
	})
}

// A job's code and its agent's settings may change what was submitted.
func TestTheApplicationOfADriverDecidesWhetherItIsStuck(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{})
		s := b.WaitReady().Inside().Service()
		start := func(name, submitted, registered string) string {
			id := assert.Must(s.Submit(b.Ctx(), b.job("spark.executor.memory", submitted), dispatcher.Request{})).DriverID
			b.WaitDriverState(id, fsm.DriverRunning)
			d, _ := b.WaitReady().State().Driver(id)
			b.register(application(name, "spark.mesos.driver.frameworkId", d.Current().FrameworkID, "spark.executor.memory", registered,
				"spark.mesos.dispatcher.unknown", "as a stored driver may have it"))
			return id
		}
		start("smaller", "40g", "1g")
		larger := start("larger", "1g", "40g")
		stuck := b.stuck()
		assert.Contains(t, stuck[larger], "44 GiB")
		assert.Equal(t, "stuck drivers", len(stuck), 1)

		status := b.call("POST", "/v1/apps", application("client", "spark.mesos.dispatcher.app.queu", "finance"), nil)
		assert.Equal(t, "the status for an unknown property in client mode", status, http.StatusBadRequest)
		status = b.call("POST", "/v1/apps", application("client", "spark.mesos.dispatcher.app.queue", ""), nil)
		assert.Equal(t, "the status for an empty queue in client mode", status, http.StatusBadRequest)
	})
}

func TestTheListOfStuckDriversCoversALongQueue(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{})
		s := b.WaitReady().Inside().Service()
		b.Until("offers", func() bool { return assert.Must(s.DryRun(b.Ctx(), b.job(), "")).Placement.Fits == 2 })
		const drivers = 2100 // more than the leader's sample
		for range drivers {
			assert.Must(s.Submit(b.Ctx(), b.job("spark.driver.cores", "40"), dispatcher.Request{}))
		}
		listed := 0
		for path := "/v1/drivers?stuck=true&limit=1000"; ; {
			var list api.DriverList
			b.ok("GET", path, nil, &list)
			listed += len(list.Drivers)
			if list.NextCursor == "" {
				break
			}
			path = "/v1/drivers?stuck=true&limit=1000&cursor=" + list.NextCursor
		}
		assert.Equal(t, "stuck drivers", listed, drivers)
	})
}
