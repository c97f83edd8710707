package dispatcher

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestPlaceholdersAreReplacedOnlyInRuns(t *testing.T) {
	s, _ := serviceWithQueue()
	args := []string{
		"--in=s3a://{{HA_DISPATCHER_SCHEDULE}}/{{HA_DISPATCHER_SCHEDULED_DATE}}/{{HOME}}",
		"{{HA_DISPATCHER_PREVIOUS_SCHEDULED_TIME}}..{{HA_DISPATCHER_SCHEDULED_TIME}}",
	}
	spec, err := EncodeSpec(&launch.Description{Args: args, Properties: []launch.KV{{Key: "p", Value: args[0]}}})
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2025, 10, 26, 23, 30, 0, 0, time.UTC).UnixMilli()
	for run, want := range map[fsm.Run][]string{
		{}: args,
		{Schedule: "n", TimeMs: at, Cron: "30 0 * * *", Timezone: "Europe/Berlin"}: {"--in=s3a://n/2025-10-27/{{HOME}}", "2025-10-26T00:30:00+02:00..2025-10-27T00:30:00+01:00"},
		{Schedule: "n", TimeMs: at + 500, Cron: "@every 7m", Timezone: "UTC"}:      {"--in=s3a://n/2025-10-26/{{HOME}}", "2025-10-26T23:23:00Z..2025-10-26T23:30:00Z"},
	} {
		if d, err := s.Description(&fsm.Driver{Spec: spec, Run: run}); err != nil || !slices.Equal(d.Args, want) {
			t.Errorf("run %+v: Description = %+v, %v, want the arguments %q", run, d, err, want)
		}
		if value, err := s.Property(&fsm.Driver{Spec: spec, Run: run}, "p"); err != nil || value != want[0] {
			t.Errorf("run %+v: Property = %q, %v, want %q", run, value, err, want[0])
		}
	}
}

func TestASchedulesSubmissionIsCheckedAsRunsGetIt(t *testing.T) {
	s, _ := serviceWithQueue()
	describe := func(command string) ([]launch.Warning, error) {
		_, warnings, err := s.describeRuns(strings.Repeat("n", 100), launch.Submission{Properties: map[string]string{launch.KeyCommand: command}})
		return warnings, err
	}
	warnings, err := describe("echo {{HA_DISPATCHER_SCHEDULE_DATE}} {{HOME}}")
	assert.NoError(t, err)
	if len(warnings) != 1 {
		t.Fatalf("the warnings about a misspelt placeholder: got %v, want 1 of them", warnings)
	}
	assert.Contains(t, warnings[0].Text, "SCHEDULE_DATE}} is not")
	_, err = describe(strings.Repeat("{{HA_DISPATCHER_SCHEDULE}}", 1500))
	assert.ErrorContains(t, err, "too large")
}

func TestARunOfAnEarlierReleaseUsesTheCurrentExpression(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "job", Cron: "0 9 * * *", Timezone: "Asia/Tokyo", Overlap: schedule.OverlapForbid, Keep: 1, Driver: &fsmpb.SubmitDriver{},
	}})
	got := (&Service{state: n.State}).variablesOf(fsm.Run{Schedule: "job", TimeMs: msAt("0h")})
	assert.Equal(t, "previous time", got["HA_DISPATCHER_PREVIOUS_SCHEDULED_TIME"], "2025-12-31T09:00:00+09:00")
}

func TestAPlaceholderMayStandWhereOnlyItsValueIsValid(t *testing.T) {
	const key, value = "spark.mesos.executor.docker.image", "jobs:{{HA_DISPATCHER_SCHEDULE}}"
	s, _ := serviceWithQueue()
	sub := launch.Submission{
		AppResource: "http://h/{{HA_DISPATCHER_SCHEDULE}}.jar", MainClass: "Main", Args: []string{value},
		Environment: map[string]string{"A": value},
		Properties:  map[string]string{launch.KeyAppName: value, key: value, sparkconf.DriverConstraints.Name: value},
	}
	d, _, err := s.describeRuns("nightly", sub)
	assert.NoError(t, err)
	assert.Equal(t, "application", d.AppResource, sub.AppResource)
	assert.Equal(t, "name", d.Name, value)
	assert.Equal(t, "image", d.Property(key), value)
	assert.Equal(t, "constraints", d.Constraints, value)
	assert.Elements(t, "arguments", d.Args, sub.Args)
	assert.Equal(t, "environment", fmt.Sprint(launch.AsMap(d.Environment)), fmt.Sprint(sub.Environment))
}

func TestWarningsAboutPlaceholdersNameTheirFieldAndAreLimited(t *testing.T) {
	s, _ := serviceWithQueue()
	p := map[string]string{launch.KeyCommand: "true", "spark.x": "{{" + launch.DriverSecretVariable + "}}"}
	for i := range 11 {
		p[launch.KeyAppName] += fmt.Sprintf("{{HA_DISPATCHER_%c}}", 'A'+i)
		_, warnings, err := s.describeRuns("n", launch.Submission{Properties: p})
		assert.NoError(t, err)
		assert.Equal(t, "warnings", len(warnings), min(i+1, 10))
		assert.Equal(t, "field", warnings[0].Key, launch.KeyAppName)
	}
}

func TestARunsVariablesReachEveryTextAndOverrideItsEnvironment(t *testing.T) {
	const p = "{{HA_DISPATCHER_PREVIOUS_SCHEDULED_DATE}}"
	at := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	variables := newRunVariables("nightly", at, at.AddDate(0, 0, -1))
	d := &launch.Description{
		Name: p, AppResource: p, MainClass: p, Command: p, Constraints: p,
		Environment: []launch.KV{{Key: "DAY", Value: p}, {Key: "HA_DISPATCHER_SCHEDULE", Value: "other"}},
	}
	variables.expandIn(d)
	environment := launch.AsMap(variables.addedTo(d.Environment))
	texts := []string{d.Name, d.AppResource, d.MainClass, d.Command, d.Constraints, environment["DAY"]}
	assert.Elements(t, "texts", texts, slices.Repeat([]string{"2026-01-01"}, len(texts)))
	assert.Equal(t, "the schedule", environment["HA_DISPATCHER_SCHEDULE"], "nightly")
}
