package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

const (
	maxRunTime = "spark.mesos.dispatcher.driver.maxRunTime"
	keepFor    = "spark.mesos.dispatcher.driver.keepFor"
)

// serviceWithDefaults is registered with Mesos, and has a driver default for each property that defaults.go reads.
func serviceWithDefaults(t *testing.T) (*Service, *fake.Log) {
	s, log := serviceWithQueue()
	s.cfg.Launch.DriverDefaults = map[string]string{
		launch.KeyQueue: "urgent", "spark.mesos.driver.supervise.maxRetries": "3",
		maxRunTime: "1h", "spark.mesos.dispatcher.driver.maxQueueTime": "2h", keepFor: "3h",
	}
	log.Answer = func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil }
	subscribe := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw", Master: "m"}
	if err := s.writeUnkeyed(t.Context(), fsmpb.NumberFrameworkEvent, subscribe); err != nil {
		t.Fatal(err)
	}
	return s, log
}

func commandWith(pairs ...string) launch.Submission {
	sub := launch.Submission{Properties: map[string]string{launch.KeyCommand: "true"}}
	for pair := range slices.Chunk(pairs, 2) {
		sub.Properties[pair[0]] = pair[1]
	}
	return sub
}

func TestDriverDefaultsApplyToEveryWayOfSubmitting(t *testing.T) {
	s, log := serviceWithDefaults(t)
	check := func(way, queue string, priority float64, retries int32, limits *fsm.TimeLimits) {
		assert.Equal(t, way+": the queue", queue, "urgent")
		assert.Equal(t, way+": the priority", priority, 2)
		assert.Equal(t, way+": the retries", retries, 3)
		assert.Equal(t, way+": the limit on running", limits.GetRunMs(), time.Hour.Milliseconds())
		assert.Equal(t, way+": the limit on waiting", limits.GetQueueMs(), (2 * time.Hour).Milliseconds())
		assert.Equal(t, way+": the time to keep the driver", limits.GetKeepMs(), (3 * time.Hour).Milliseconds())
	}
	first, err := s.Submit(t.Context(), commandWith(), Request{})
	again, errAgain := s.Resubmit(t.Context(), first.DriverID, Request{})
	_, errSchedule := s.SetSchedule(t.Context(), "nightly", ScheduleTimes{Cron: "@daily"}, commandWith(), 0, Request{})
	imported, _, errImport := s.importCommand("fw", ImportedDriver{Submission: commandWith(), State: fsm.DriverQueued})
	if err := errors.Join(err, errAgain, errSchedule, errImport); err != nil {
		t.Fatal(err)
	}
	for way, id := range map[string]string{"submit": first.DriverID, "resubmit": again.DriverID} {
		d, _ := log.State.Driver(id)
		check(way, d.Queue, d.Priority, d.MaxRetries, d.TimeLimits)
	}
	nightly, _ := log.State.View().Schedule("nightly")
	for way, c := range map[string]*fsmpb.SubmitDriver{"schedule": nightly.Driver, "import": imported.Driver} {
		check(way, c.Queue, c.Priority, c.MaxRetries, c.TimeLimits)
	}
}

func TestADriversOwnValuesOverrideTheDefaults(t *testing.T) {
	s, log := serviceWithDefaults(t)
	r, err := s.Submit(t.Context(), commandWith(maxRunTime, "0", keepFor, "1s", launch.KeyQueue, "default", "spark.mesos.driver.supervise.maxRetries", "9"), Request{})
	if err != nil {
		t.Fatal(err)
	}
	d, _ := log.State.Driver(r.DriverID)
	if d.TimeLimits.RunMs != 0 || d.TimeLimits.KeepMs != 1000 {
		t.Errorf("time limits = %v, want no run limit and a keep limit of 1000 ms", d.TimeLimits)
	}
	if d.Queue != "default" {
		t.Errorf("queue = %q, want default", d.Queue)
	}
	if d.MaxRetries != 9 {
		t.Errorf("maximum retries = %d, want 9", d.MaxRetries)
	}
}

func TestARepeatedSubmissionIsRecognizedWithOtherDefaults(t *testing.T) {
	s, _ := serviceWithDefaults(t)
	first, err := s.Submit(t.Context(), commandWith(), Request{Key: "k"})
	if err != nil {
		t.Fatal(err)
	}
	s.cfg.Launch.DriverDefaults = nil
	if again, err := s.Submit(t.Context(), commandWith(), Request{Key: "k"}); err != nil || again.DriverID != first.DriverID {
		t.Errorf("repeated Submit = %+v, %v, want driver %s", again, err, first.DriverID)
	}
}

func TestTheSmallestExecutorFollowsTheDefaults(t *testing.T) {
	s, _ := serviceWithQueue()
	s.cfg.Launch.DriverMaster = launch.PluginScheme
	s.cfg.Launch.DriverDefaults = map[string]string{"spark.executor.cores": "4", "spark.executor.memory": "4g"}
	var got string
	s.cfg.SmallestExecutor = func(p map[string]string, _ bool) (launch.Requirements, error) {
		got = p["spark.executor.cores"] + " " + p["spark.executor.memory"]
		return launch.Requirements{}, nil
	}
	if _, err := s.needOf(&launch.Description{Properties: []launch.KV{{Key: "spark.executor.memory", Value: "2g"}}}); err != nil || got != "4 2g" {
		t.Errorf(`executor cores and memory = %q, %v, want "4 2g"`, got, err)
	}
}

func TestARunningDriverIsAdoptedWithoutItsInvalidLimits(t *testing.T) {
	s, _ := serviceWithQueue()
	for key, value := range map[string]string{
		maxRunTime: "soon", "spark.mesos.dispatcher.driver.maxQueueTime": "400d", keepFor: "-1s", "spark.mesos.driver.supervise.maxRetries": "many",
	} {
		in := importedDriver()
		in.Submission.Properties[key] = value
		c, warnings, err := s.importCommand("fw", *in)
		if err != nil || c.Driver.TimeLimits == nil || !strings.Contains(strings.Join(warnings, "\n"), "adopted without this limit: "+key) {
			t.Errorf("import with an invalid %s = %v, %q, %v, want the other time limits and a warning that names the key", key, c, warnings, err)
		}
		in.State = fsm.DriverQueued
		if _, _, err := s.importCommand("fw", *in); !errors.As(err, new(*launch.InvalidError)) {
			t.Errorf("%s of a queued driver: %v", key, err)
		}
	}
}

func TestASubmissionWithALimitOutOfRangeIsRefused(t *testing.T) {
	s, _ := serviceWithQueue()
	for _, p := range []launch.KV{
		{Key: sparkconf.DriverMaxRetries.Name, Value: "-1"}, {Key: sparkconf.DriverMaxRetries.Name, Value: "1000001"},
		{Key: sparkconf.MaxRunTime.Name, Value: "-1s"},
	} {
		_, err := s.submission(&launch.Description{Properties: []launch.KV{p}})
		assert.ErrorContains(t, err, p.Key)
	}
}

func TestTheDefaultLimitDependsOnWhichDriversCount(t *testing.T) {
	const countLaunched, limit = "spark.mesos.dispatcher.maxDrivers.countLaunched", "spark.mesos.maxDrivers"
	for want, properties := range map[int32]map[string]string{
		10_000: {}, 200: {countLaunched: "true"}, 7: {countLaunched: "true", limit: "7"},
	} {
		assert.Equal(t, fmt.Sprint("the limit with ", properties), assert.Must(PolicyOf(sparkconf.New(properties))).MaxDrivers, want)
	}
	assert.Equal(t, "the limit of a zero Config", Config{}.withDefaults().Policy.MaxDrivers, 10_000)
}

func TestAnUnknownPropertyOfTheDispatcherIsRefusedUnlessItIsStored(t *testing.T) {
	const misspelled, advice = "spark.mesos.dispatcher.queu", "did you mean spark.mesos.dispatcher.queue?"
	s, _ := serviceWithDefaults(t)
	ctx := t.Context()
	sub, daily := commandWith(misspelled, "finance"), ScheduleTimes{Cron: "@daily"}
	_, errSubmit := s.Submit(ctx, sub, Request{})
	_, errDryRun := s.DryRun(ctx, sub, "")
	_, errSchedule := s.SetSchedule(ctx, "nightly", daily, sub, 0, Request{})
	for _, err := range []error{errSubmit, errDryRun, errSchedule} {
		assert.ErrorContains(t, err, advice)
	}
	_, warnings, err := s.importCommand("fw", ImportedDriver{Submission: sub, State: fsm.DriverQueued})
	assert.NoError(t, err)
	assert.Contains(t, fmt.Sprint(warnings), advice)

	// Store a driver and a schedule, as an earlier release has.
	d, _, err := launch.Describe(s.cfg.Launch, sub)
	assert.NoError(t, err)
	cmd, stamp := assert.Must(s.submission(d)), s.stamp("submit", "key")
	stamp.Fingerprint = fingerprint("key", cmd)
	id := assert.Must(s.write(ctx, fsmpb.NumberSubmitDriver, stamp, cmd, nil)).DriverId
	stored := assert.Must(s.draftSchedule(ctx, "nightly", daily, commandWith(), "")).schedule
	stored.Driver.Spec = cmd.Spec
	assert.NoError(t, s.writeUnkeyed(ctx, fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: stored}))

	assert.Equal(t, "the driver of a retry", assert.Must(s.Submit(ctx, sub, Request{Key: "key"})).DriverID, id)
	assert.Contains(t, fmt.Sprint(assert.Must(s.Resubmit(ctx, id, Request{})).Warnings), advice)
	assert.Contains(t, fmt.Sprint(assert.Must(s.DiffSchedule(ctx, "nightly", ScheduleTimes{Cron: "@hourly"}, sub, "")).Warnings), advice)
	_, err = s.DiffSchedule(ctx, "nightly", daily, commandWith(misspelled, "secret"), "")
	assert.ErrorContains(t, err, advice)
}

func TestAnotherDefaultQueueLeavesAPrivateScheduleWhereItIs(t *testing.T) {
	s, log := serviceWithDefaults(t)
	log.Clocked.Store(true)
	ctx := t.Context()
	assert.Must(s.SetSchedule(ctx, "nightly", ScheduleTimes{Cron: "@daily"}, commandWith(), 0, Request{User: "ann"}))
	delete(s.cfg.Launch.DriverDefaults, launch.KeyQueue)
	queueAfterChange := func(sub launch.Submission) string {
		return assert.Must(s.DiffSchedule(ctx, "nightly", ScheduleTimes{Cron: "@hourly"}, sub, "ann")).NewQueue
	}
	assert.Equal(t, "the queue of a public schedule", queueAfterChange(commandWith()), launch.DefaultQueue)

	private := &fsm.Quota{Queue: "urgent", AllowedUsers: []string{"ann"}, Private: true}
	assert.NoError(t, s.writeUnkeyed(ctx, fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: private}))
	assert.Equal(t, "the queue of a private schedule", queueAfterChange(commandWith()), "urgent")
	assert.Equal(t, "the queue that a change names", queueAfterChange(commandWith(launch.KeyQueue, "default")), launch.DefaultQueue)
}

func TestAPropertyOfTheDispatcherIsRefusedWithAWrongPrefix(t *testing.T) {
	s, _ := serviceWithDefaults(t)
	for _, name := range []string{"mesos.dispatcher.queue", "Spark.Mesos.dispatcher.queue"} {
		_, err := s.Submit(t.Context(), commandWith(name, "urgent"), Request{})
		assert.ErrorContains(t, err, "unknown property")
	}
}

func TestAnEmptyQueueIsRefused(t *testing.T) {
	s, _ := serviceWithDefaults(t)
	sub := commandWith(launch.KeyQueue, "")
	_, errSubmit := s.Submit(t.Context(), sub, Request{})
	_, errDryRun := s.DryRun(t.Context(), sub, "")
	_, errSchedule := s.SetSchedule(t.Context(), "nightly", ScheduleTimes{Cron: "@daily"}, sub, 0, Request{})
	for _, err := range []error{errSubmit, errDryRun, errSchedule} {
		assert.ErrorContains(t, err, "Is a variable unset?")
	}
}

// laggingLog has an entry that is committed, and that this node applies only when it catches up.
type laggingLog struct {
	loneLog
	apply func()
}

func (l laggingLog) Linearize(ctx context.Context) (uint64, error) {
	l.apply()
	return l.loneLog.Linearize(ctx)
}

// A client takes a refusal as proof that its earlier try, whose response was lost, has been refused too.
func TestALaggingNodeDoesNotRefuseTheRetryOfWhatAnEarlierReleaseHasAccepted(t *testing.T) {
	s, log := serviceWithDefaults(t)
	sub := commandWith("spark.mesos.dispatcher.queu", "finance")
	d, _, err := launch.Describe(s.cfg.Launch, sub)
	assert.NoError(t, err)
	cmd, stamp := assert.Must(s.submission(d)), s.stamp("submit", "key")
	stamp.Fingerprint = fingerprint("key", cmd)
	s.log = laggingLog{loneLog{log}, func() { assert.Must(s.write(t.Context(), fsmpb.NumberSubmitDriver, stamp, cmd, nil)) }}

	receipt, err := s.Submit(t.Context(), sub, Request{Key: "key"})
	assert.NoError(t, err)
	assert.Equal(t, "the receipt is that of the first try", receipt.Repeated, true)
}
