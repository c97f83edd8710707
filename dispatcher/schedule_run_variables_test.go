package dispatcher

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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
