package dispatcher

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// driverProperties returns the properties that can become fields of fsmpb.SubmitDriver: five of Spark's,
// and all of ours that a submission can set.
func driverProperties() map[string]string {
	properties := map[string]string{launch.KeyAppName: "job", launch.KeyQueue: "urgent", sparkconf.Supervise.Name: "true"}
	properties[sparkconf.URIs.Name] = "upload://" + strings.Repeat("a", 64) + "/job"
	properties[sparkconf.DriverLabels.Name] = "team:etl"
	for _, k := range sparkconf.Keys() {
		if !k.Extension() || !k.Readers.Has(sparkconf.Submission) {
			continue
		}
		name := k.Name
		if k.Prefix() {
			name += "name"
		}
		properties[name] = sampleValue(k)
	}
	return properties
}

// sampleValue returns a value of the key's type that is not zero.
func sampleValue(k sparkconf.Key) string {
	switch k.Type {
	case sparkconf.TypeText, sparkconf.TypeList:
		return "1" // also valid as a port or a host
	case sparkconf.TypeBool:
		return "true"
	case sparkconf.TypeInt, sparkconf.TypeDouble:
		least, _ := k.Range()
		return strconv.FormatInt(max(least, 1), 10)
	case sparkconf.TypeTime:
		return "1h"
	case sparkconf.TypeMemory:
		return "1g"
	case sparkconf.TypeChoice:
		return k.Choices[slices.IndexFunc(k.Choices, func(c string) bool { return c != k.Default })]
	}
	panic("no sample value for the type of " + k.Name)
}

func serviceWithQueue() (*Service, *fake.Log) {
	conf := launch.DispatcherConf{Master: "127.0.0.1:5050", Queues: map[string]float64{"urgent": 2}}
	log := &fake.Log{State: fsm.New()}
	return NewService(Config{Launch: conf}, log, log.State), log
}

func TestEveryFieldOfASubmissionIsPassedOn(t *testing.T) {
	s, _ := serviceWithQueue()
	description := func() *launch.Description {
		d := testutil.Filled[launch.Description]()
		d.Queue, d.Properties = "urgent", sortedPairs(driverProperties())
		return d
	}
	submission := func(d *launch.Description) *fsmpb.SubmitDriver {
		c, err := s.submission(d)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	// Callers add the user, and an import adds the ID and the time.
	testutil.WritesEveryField(t, submission(description()),
		"User DriverId SubmittedMs Repeats Once Replace NamedRun Supersede RequireSameJob "+
			"ExecutorCores ExecutorMemMib")
	// Spec contains the whole description, so it would hide a field that is missing elsewhere.
	testutil.ReadsEveryField(t, description, func(d *launch.Description) *fsmpb.SubmitDriver {
		d.Properties = description().Properties // arbitrary values would be invalid
		c := submission(d)
		c.IdPrefix, c.Spec = "", nil
		return c
	}, "AppResource Args Environment Properties ClientSparkVersion Command GPUs Ports Constraints IgnoreFiles")
}

func importedDriver() *ImportedDriver {
	in := testutil.Filled[ImportedDriver]()
	in.State, in.Submission.Properties = fsm.DriverRunning, driverProperties()
	return in
}

func TestEveryFieldOfAnImportedDriverIsPassedOn(t *testing.T) {
	s, _ := serviceWithQueue()
	command := func(in *ImportedDriver) *fsmpb.ImportDriver {
		c, _, err := s.importCommand("fw", *in)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	testutil.ReadsEveryField(t, importedDriver, command, "Cores MemoryMiB") // a valid submission has its own
	// Spark's dispatcher stores neither the agent's host nor the user.
	testutil.WritesEveryField(t, command(importedDriver()), "AgentHost Driver.User Driver.IdPrefix Driver.Repeats "+
		"Driver.Once Driver.Replace Driver.Supersede Driver.RequireSameJob Driver.NamedRun Driver.ExecutorCores Driver.ExecutorMemMib")
}

func TestEveryFieldOfAnInvalidSubmissionIsKept(t *testing.T) {
	describe := func(in *ImportedDriver) *launch.Description { return describeUnchecked(*in) }
	testutil.ReadsEveryField(t, importedDriver, describe,
		"Digest ID SubmittedMs State Attempt TaskID AgentID FrameworkID LaunchedMs Retries WaitSeconds NotBeforeMs Last")
	testutil.WritesEveryField(t, describe(importedDriver()),
		"Command OverheadMiB GPUs Ports Constraints IgnoreFiles") // only a launch needs them
}

func TestALateImportIsRefusedInTheWordsThatMigrateExpects(t *testing.T) {
	s, _ := serviceWithQueue()
	subscribe := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}
	if err := s.writeUnkeyed(t.Context(), fsmpb.NumberFrameworkEvent, subscribe); err != nil {
		t.Fatal(err)
	}
	if _, err := s.predictImport("fw", "late"); err == nil || !strings.HasSuffix(err.Error(), "the import is over") {
		t.Errorf("got %v, want a refusal that ends with \"the import is over\"", err)
	}
}

func TestEveryFieldOfAScheduleIsPassedOn(t *testing.T) {
	s, log := serviceWithQueue()
	log.Clocked.Store(true)
	add := &fsmpb.AddFile{File: &fsmpb.File{Sha256: strings.Repeat("a", 64), User: "ann"}}
	if err := s.writeUnkeyed(t.Context(), fsmpb.NumberAddFile, add); err != nil {
		t.Fatal(err)
	}
	when := testutil.Filled[ScheduleTimes]()
	when.Cron = "@daily"
	when.Timezone = "Europe/Berlin"
	when.Overlap = schedule.OverlapAllow
	when.CatchUp, when.Jitter = time.Hour, time.Minute
	if _, err := s.SetSchedule(t.Context(), "nightly", *when, importedDriver().Submission, 0, Request{User: "ann"}); err != nil {
		t.Fatal(err)
	}
	got, _ := log.State.View().Schedule("nightly")
	testutil.WritesEveryField(t, got, "Driver.ExecutorCores Driver.ExecutorMemMib "+ // only with executors from the nodes
		"RestoredFromMs "+ // only after a restore
		"Driver.RequireSameJob "+ // only for named runs
		"Driver.IdPrefix Driver.DriverId Driver.SubmittedMs Driver.Supersede Driver.NamedRun "+ // not used by schedules
		"Paused Note NextMs Waiting Blocked Runs SuccessMs Missed Skipped Refused MissedMs Restored DoubtfulMs "+
		"Driver.Repeats Driver.Once Driver.Replace HandledMs Former UncertainMs "+
		"Backfill Failures FailedRun FailedForMs OwnerRevoked") // set later
}

func TestEveryFieldOfAQuotaIsPassedOn(t *testing.T) {
	s, log := serviceWithQueue()
	log.Clocked.Store(true)
	all := testutil.Filled[api.QuotaChange]()
	all.User, all.DryRun = "", false
	all.AddUsers, all.RemoveUsers = nil, nil // they only edit AllowedUsers
	assert.ErrorContains(t, s.SetQuota(t.Context(), *all, Request{}), "does not support Unix users")
	s.cfg.CheckQueueUser = func(string) error { return nil }
	assert.ErrorContains(t, s.SetQuota(t.Context(), *all, Request{}), "Launch.TaskUser")
	s.cfg.Launch.TaskUser = "jobs"
	// The second change omits every limit, so it must keep them all.
	for _, change := range []api.QuotaChange{*all, {Queue: all.Queue}} {
		if err := s.SetQuota(t.Context(), change, Request{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		testutil.WritesEveryField(t, log.State.View().Quota(all.Queue, ""), "User") // a quota is for a queue or for a user
	}
}

func TestTheLabelsForAnOutcomeHaveNoSecrets(t *testing.T) {
	s, _ := serviceWithQueue()
	c := assert.Must(s.submission(&launch.Description{Properties: sortedPairs(map[string]string{
		"spark.db.password": "xyzzy-1234", sparkconf.DriverLabels.Name: "team:etl,db:xyzzy-1234",
	})}))
	assert.Contains(t, string(c.Labels), "team:etl,db:")
	assert.NotContains(t, string(c.Labels), "xyzzy")
}
