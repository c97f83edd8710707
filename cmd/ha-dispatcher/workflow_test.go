package main

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

const untilReleased = "until [ -e release ]; do sleep 0.05; done"

func TestOneCommandLineServesEveryTryOfATask(t *testing.T) {
	s := newSite(t)
	name := "--run-name=dag/manual__2026-01-01T00:00:00+00:00 ü;&%\n\xff"
	s.run(1, "submit --wait", name, s.job("false"))
	id, _ := s.run(0, "submit", name, s.job(untilReleased))
	out, notes := s.run(0, "submit --json", name, s.job(untilReleased))
	assert.Contains(t, out+notes, `"run": "attached"`, "attached to "+id)
	s.create("release")
	s.run(0, "status --wait", id)
	s.forgetRecords()
	out, _ = s.run(0, "submit --wait --json", name, s.job(untilReleased))
	assert.Contains(t, out, id, `"run": "succeeded"`, `"forgotten": true`)
	s.wantStarts(2)
	for range 2 {
		out, notes = s.run(0, "submit --follow --stderr --run-generation 2", name, s.job("echo result; echo log line >&2"))
		assert.Contains(t, out, "result")
		assert.Contains(t, notes, "log line")
	}
	s.wantStarts(3)
}

func TestAnotherJobDoesNotPassForARepetition(t *testing.T) {
	s := newSite(t)
	const submit = "submit --wait --run-name load"
	const strict = submit + " --require-same-job"
	s.run(1, strict, s.job("false")) // a failed run accepts any job
	id, _ := s.run(0, strict, s.job("echo orders"))
	for range 2 { // with the record, and then with the outcome
		out, notes := s.run(0, strict+" --json -c spark.mesos.driver.labels=airflow.task:other", s.job("echo orders"))
		assert.Equal(t, "a repetition has differences", strings.Contains(out+notes, "differ"), false)
		out, notes = s.run(0, submit+" --env TABLE=users", s.job("echo orders"))
		assert.Equal(t, "standard output", out, id)
		assert.Contains(t, notes, id+", whose job differs in: environment.")
		assert.Equal(t, "values are shown", strings.Contains(notes, "users") || strings.Contains(notes, "orders"), false)
		out, _ = s.run(0, submit+" --json --env TABLE=users", s.job("echo orders"))
		assert.Contains(t, out, "\"differences\": [\n    \"environment\"\n  ]", `"runName": "load"`)
		s.run(cli.ExitUsage, strict+" --env TABLE=users", s.job("echo orders"))
		s.once("/v1/runs", lose)
		out, notes = s.run(cli.ExitUsage, submit+" --json", s.job("echo users"))
		assert.Contains(t, out, `"success": false`, `"differences"`, id)
		assert.Contains(t, notes, "differs in: command", "change --run-generation")
		s.forgetRecords()
	}
	s.wantStarts(2)
	s.run(0, strict+" --run-generation 2", s.job("echo users"))
	s.wantStarts(3)
}

func TestARefusedJobKillsNothing(t *testing.T) {
	s := newSite(t)
	const submit = "submit --run-name a --name a --cores 999 --require-same-job"
	id, _ := s.run(0, submit+" --command true")
	out, _ := s.run(cli.ExitUsage, submit+" --command false --run-generation 2 --supersede --replace --kill-on-signal")
	assert.Equal(t, "standard output", out, "")
	out, _ = s.run(0, "list -q --state QUEUED")
	assert.Equal(t, "queued drivers", out, id)
}

func TestOnlyANewGenerationThatSupersedesReplacesAnotherProgram(t *testing.T) {
	s := newSite(t)
	const submit = "submit --run-name a --cores 999 --class A"
	id, _ := s.run(0, submit+" http://repo/a.jar monday")
	for job, part := range map[string]string{
		"http://repo/a.jar tuesday": "arguments", "http://repo/b.jar monday": "application", "--class B http://repo/a.jar monday": "class",
		"--supersede http://repo/a.jar": "arguments", "--run-generation 2 http://repo/a.jar": "arguments",
	} {
		_, notes := s.run(cli.ExitUsage, submit+" "+job)
		assert.Contains(t, notes, id+", whose job differs in: "+part+"\n")
	}
	next, _ := s.run(0, submit+" --run-generation 2 --supersede http://repo/a.jar")
	out, _ := s.run(0, "list -q --state QUEUED")
	assert.Equal(t, "queued drivers", out, next)
	assert.NotContains(t, next, id)
}

func TestUploadedFilesCountByTheirContents(t *testing.T) {
	s := newSite(t)
	const submit = "submit --wait --run-name a --require-same-job --upload --command true --files"
	s.run(0, submit, clitest.File(t, "in.csv", "rows"))
	s.run(0, submit, clitest.File(t, "in.csv", "rows")) // in another directory
	_, notes := s.run(cli.ExitUsage, submit, clitest.File(t, "in.csv", "other rows"))
	assert.Contains(t, notes, "differs in: files\n")
}

func TestARunCanBeSeenAndSelected(t *testing.T) {
	s := newSite(t)
	const name = "load\n\xff hunter22"
	id, _ := s.run(0, "submit --cores 999 --command true --env DB_PASSWORD=hunter22 --run-generation token=abc --run-name", name)
	s.run(0, "submit --cores 999 --command true --run-name other")
	s.run(0, "submit --cores 999 --command true")
	out, _ := s.run(0, "status --run", id)
	assert.Contains(t, out, "run name        load\\n\uFFFD "+redact.Mask+"\n", "run generation  token="+redact.Mask+"\n")
	out, _ = s.run(0, "status", id)
	assert.Equal(t, "scripts get the rows without the flag", strings.Contains(out, "\nrun "), false)
	out, _ = s.run(0, "list -q --run-name", name)
	assert.Equal(t, "the run's drivers", out, id)
	_, notes := s.run(1, "list --run-name", strings.Repeat("x", 4097))
	assert.Contains(t, notes, "at most 4096 bytes")
}

func TestARunStartsAgainOnceItsKilledDriverHasEnded(t *testing.T) {
	s := newSite(t)
	id, _ := s.run(0, "submit --run-name a -c spark.mesos.dispatcher.driver.killGracePeriod=1h",
		s.job("trap '' TERM; echo > ready; "+untilReleased+"; false"))
	testutil.WaitUntil(t, "the trap", func() bool { return s.read("ready") != "" })
	s.run(0, "kill", id)
	s.once("/v1/runs", func(*http.Response) bool { return s.create("release") != nil })
	_, notes := s.run(0, "submit --wait --run-name a", s.job("true"))
	assert.Contains(t, notes, "waiting for the end of "+id)
	s.wantStarts(2)
}

func TestANewGenerationCanSupersedeALiveDriver(t *testing.T) {
	s := newSite(t)
	old, _ := s.run(0, "submit --run-name a --cores 999 --command true")
	s.run(0, "submit --wait --run-name a --run-generation 2 --supersede", s.job("true"))
	_, notes := s.run(1, "status --wait", old)
	assert.Contains(t, notes, "superseded")
	s.wantStarts(1)
}

func TestASignalKillsTheDriverWheneverItComes(t *testing.T) {
	s := newSite(t)
	for path, flag := range map[string]string{"/v1/runs": "--json", "/v1/drivers/": "--follow"} {
		ctx, signal := context.WithCancel(t.Context())
		s.once(path, func(*http.Response) bool {
			signal()
			return false
		})
		_, notes := s.runUntil(ctx, 1, "submit --kill-on-signal --run-name a", flag, s.job(untilReleased))
		assert.Contains(t, notes, "ended as KILLED")
	}
}

func TestAnOutcomeAnswersForADeletedRecord(t *testing.T) {
	s := newSite(t)
	const submit = "submit --idempotency-key k --name report -c spark.master=spark://host:7077"
	job := s.job(untilReleased)
	id, _ := s.run(0, submit, job)
	testutil.WaitUntil(t, "its start", func() bool { return s.read("starts") != "" })
	s.run(0, "kill --wait", id)
	s.forgetRecords()
	out, notes := s.run(1, submit+" --wait --json", job)
	assert.Contains(t, out, `"repeated": true`)
	assert.Contains(t, notes, "repeated request", id+" ended as KILLED")
	out, _ = s.run(0, "status --cost", id)
	assert.Contains(t, out, "KILLED", "report", "core-hours", "only the outcome")
	out, _ = s.run(0, "list --since 1h")
	assert.Contains(t, out, id, "report")
	s.run(1, "status --wait", id)
	out, _ = s.run(0, "kill --wait", id)
	assert.Contains(t, out, "already terminated")
	s.run(cli.ExitUnknown, "status --wait nobody")
	s.wantStarts(1)

	c, err := client.New(client.Config{Servers: []string{s.url}})
	assert.NoError(t, err)
	defer c.Close()
	status, err := c.Status(t.Context(), id)
	assert.NoError(t, err)
	assert.Equal(t, "Spark's state", status.DriverState, "KILLED")
	if _, err := c.Get(t.Context(), id); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("Get returned %v, want ErrNotFound", err)
	}
}

func TestARepeatedResubmissionOutlivesItsOriginal(t *testing.T) {
	s := newSite(t)
	original, _ := s.run(0, "submit --wait", s.job("true"))
	id, _ := s.run(0, "resubmit --wait --idempotency-key k", original)
	out, _ := s.run(0, "resubmit --json --idempotency-key k", original)
	assert.Contains(t, out, id, `"repeated": true`)
	s.run(1, "resubmit --idempotency-key other", original)
	s.wantStarts(2)
}

func TestPruningDoesNotDenyItsWorkAfterALostResponse(t *testing.T) {
	s := newSite(t)
	s.run(0, "submit --wait --upload --command true --files", clitest.File(t, "in.csv", "rows"))
	s.once("/prune", lose)
	out, notes := s.run(0, "files prune --json")
	assert.Contains(t, out+notes, `"size": 4`, `"repeated": true`, "repeated request")
	out, notes = s.run(0, "files prune")
	assert.Equal(t, "another request", out+notes, "deleted 0 files (0 B)")
}

func TestOnlyATimeoutEndsAWaitInAnOutage(t *testing.T) {
	s := newSite(t)
	id, _ := s.run(0, "submit --wait --run-name a --command true")
	for _, line := range []string{"submit --wait --run-name a --command true", "status --wait " + id} {
		for flag, want := range map[string]int{"": cli.ExitOK, " --timeout 1s": cli.ExitUnknown} {
			s.once("/v1/drivers/", func(r *http.Response) bool {
				r.StatusCode = http.StatusInternalServerError // which the client itself does not retry
				return true
			})
			s.run(want, line+flag)
		}
	}
}

func TestMistakesWithRunsStartNothing(t *testing.T) {
	s := newSite(t)
	for flags, want := range map[string]string{
		"--run-name=":                             "empty",
		"--run-name a --run-generation=":          "empty",
		"--run-generation 1":                      "needs --run-name",
		"--run-name a --idempotency-key k":        "remove --idempotency-key",
		"--run-name " + strings.Repeat("x", 4097): "at most 4096 bytes",
		"--supersede":                             "needs --run-name",
		"--require-same-job":                      "needs --run-name",
		"--wait --stderr":                         "needs --follow",
	} {
		_, notes := s.run(cli.ExitUsage, "submit "+flags, s.job("true"))
		assert.Contains(t, notes, want)
	}
	s.run(cli.ExitUsage, "status --wait --watch a")
	out, _ := s.run(0, "list -q")
	assert.Equal(t, "drivers", out, "")
}

func TestARepeatedRefusalIsNotAnUnknownOutcome(t *testing.T) {
	s := newSite(t)
	id, _ := s.run(0, "submit --run-name a --cores 999 --command true")
	s.once("/resubmit", lose)
	_, notes := s.run(1, "resubmit", id)
	assert.Contains(t, notes, "repeated request", "has not ended")
}

func TestFailedSelectsTheDriversThatATimeLimitHasEnded(t *testing.T) {
	s := newSiteWith(t, node.Config{})
	late, _ := s.run(1, "submit --wait --cores 999 --max-queue-time 1ms --command true")
	killed, _ := s.run(0, "submit --cores 999 --command true")
	s.run(0, "kill", killed)
	for line, want := range map[string]string{
		"list -q --failed": late, "list -q --failed --limit 1": late, "list -q --failed --state LOST": "",
		"list -q --failed --state killed": killed + "\n" + late,
	} {
		out, _ := s.run(0, line)
		assert.Equal(t, line, out, want)
	}
	out, _ := s.run(0, "list --group")
	assert.Contains(t, out, late, "maximum time")
	_, cause, _ := strings.Cut(out, "it has")
	out, _ = s.run(0, "list -q --cause", "it has"+cause)
	assert.Equal(t, "the drivers with that cause", out, late)
	again, _ := s.run(0, "resubmit --yes --failed")
	out, _ = s.run(0, "status --json", again)
	assert.Contains(t, out, `"resubmissionOf": "`+late)
}

func TestADriverAndItsExecutorMustFitTheOnlyAgentTogether(t *testing.T) {
	cfg := node.Config{Properties: map[string]string{"spark.home": "/opt/spark"}} // Spark's own backend launches the executors
	mesos := mesostest.Start(t, mesostest.Options{Agents: 1, Resources: "cpus:4;mem:8192"})
	s := &site{t: t, dir: t.TempDir()}
	t.Setenv("HA_DISPATCHER_SERVERS", nodetest.URLs(nodetest.Start(t, mesos, cfg, storetest.Options{Nodes: 1}))[0])
	s.run(0, "submit --wait --command true")
	out, notes := s.run(0, "submit --dry-run --executor-cores 4 --class A http://repo/a.jar")
	assert.Contains(t, notes+out, "no known agent could ever run", "does not fit beside the driver")
	_, notes = s.run(0, "submit --dry-run --executor-cores 3 --class A http://repo/a.jar")
	assert.NotContains(t, notes, "warning")
}

func TestAWarningNamesTheDefaultLimitsThatStayWithAUser(t *testing.T) {
	s := newSite(t)
	const warning = "with the default limits"
	_, notes := s.run(0, "user limit * --total-cores 16")
	assert.NotContains(t, notes, warning)
	_, notes = s.run(0, "user limit ann --running 20")
	assert.Contains(t, notes, warning, "20 drivers, 16 cores in total")
	_, notes = s.run(0, "user limit ann --total-cores 40")
	assert.NotContains(t, notes, warning)
}

func TestLaterJobsDoNotKeepAFailureFromBeingListedAndResubmitted(t *testing.T) {
	s := newSite(t)
	id, _ := s.run(1, "submit --wait", s.job("exit 3"))
	s.forgetRecords()
	out, _ := s.run(0, "list --failed --since 12h -q")
	assert.Equal(t, "the failures", out, id)
	s.run(1, "resubmit --failed --since 12h --yes --wait")
	s.wantStarts(2)
}
