package dispatcher_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

var daily = dispatcher.ScheduleTimes{Cron: "@daily"}

func TestARedactedSecretIsNeverStored(t *testing.T) {
	const mark = redact.Mask
	application := func(resource string, properties map[string]string, args ...string) launch.Submission {
		all := map[string]string{"spark.app.name": "report"}
		maps.Copy(all, properties)
		return launch.Submission{AppResource: resource, MainClass: "Main", Args: args, Properties: all}
	}
	const jar = "http://repo/a.jar"
	stored := application("http://ann:hunter2-url@repo/a.jar", map[string]string{"spark.db.password": "hunter2-conf"},
		"--password", "hunter2-arg", "--token", "hunter2-one", "--token", "hunter2-two")
	for name, c := range map[string]struct {
		given launch.Submission
		want  string // empty if it is refused
	}{
		"as shown": {application("http://"+mark+"@repo/a.jar", map[string]string{"spark.db.password": mark}, "--password", mark, "--token", mark, "--token", mark),
			stored.AppResource + " hunter2-conf [--password hunter2-arg --token hunter2-one --token hunter2-two]"},
		"a moved argument":      {application(jar, nil, "-v", "--password", mark), jar + "  [-v --password hunter2-arg]"},
		"a new secret":          {application(jar, map[string]string{"spark.db.password": "hunter2-new"}), jar + " hunter2-new []"},
		"one of two":            {given: application(jar, nil, "--token", mark)},
		"twice":                 {given: application(jar, nil, "--password", mark, "--password", mark)},
		"after another option":  {given: application(jar, nil, "--print", mark)},
		"for another host":      {given: application("http://"+mark+"@other/a.jar", nil)},
		"under another key":     {given: application(jar, map[string]string{"spark.other.password": mark})},
		"in a command":          {given: application("", map[string]string{launch.KeyCommand: "report --password " + mark})},
		"escaped as in any URL": {given: application(jar+"?sig=%2A%2A%2A%28redacted%29", nil)},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t, func(c *dispatcher.Config) { c.Launch.Redaction = redact.DefaultPattern })
			if _, err := s.svc.SetSchedule(t.Context(), "n", daily, stored, 0, dispatcher.Request{}); err != nil {
				t.Fatal(err)
			}
			old, _ := s.state.View().Schedule("n")
			diff, diffErr := s.svc.DiffSchedule(t.Context(), "n", daily, c.given, "")
			_, err := s.svc.SetSchedule(t.Context(), "n", daily, c.given, old.Revision, dispatcher.Request{})
			shown, _ := json.Marshal(diff)
			if text := fmt.Sprint(string(shown), diffErr, err); strings.Contains(text, "hunter2") {
				t.Errorf("a secret is shown: %s", text)
			}
			if c.want == "" {
				if diffErr == nil {
					t.Error("the diff: got no error, want one")
				}
				assert.ErrorContains(t, err, "write the real value")
				return
			}
			if err != nil || diffErr != nil {
				t.Fatalf("comparing the schedule returned %v and setting it %v, want no errors", diffErr, err)
			}
			now, _ := s.state.View().Schedule("n")
			d, _ := dispatcher.DecodeSpec(now.Driver.Spec)
			if got := fmt.Sprintf("%s %s %v", d.AppResource, d.Property("spark.db.password"), d.Args); got != c.want {
				t.Errorf("stored application, password and arguments = %s, want %s", got, c.want)
			}
			if (len(diff.Changes) == 0) != (now.Revision == old.Revision) {
				t.Errorf("revision %d after %d, but the diff is %s", now.Revision, old.Revision, shown)
			}
		})
	}
}

func TestLenientExpressionsAreAcceptedWithTheirWarnings(t *testing.T) {
	for cron, want := range map[string]int{"*/90 * * * *": 1, "0 2 * * 5L": 0, "@every 1d": 1} {
		s := newStage(t, nil)
		warnings, err := s.svc.SetSchedule(t.Context(), "n", dispatcher.ScheduleTimes{Cron: cron}, command, 0, dispatcher.Request{})
		if err != nil || len(warnings) != want {
			t.Errorf("%s: got %v and %v, want %d warnings", cron, warnings, err, want)
		}
	}
}

func TestADiffTellsThatTheOwnerMayNotUseTheQueue(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		s.runOf(command)
		assert.NoError(t, s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", AllowedUsers: &[]string{"ann"}}, dispatcher.Request{}))
		_, err := s.svc.DiffSchedule(t.Context(), "s", daily, commandWith("spark.app.name", "new"), "")
		if refusal, ok := errors.AsType[*fsm.RefusedError](err); !ok || refusal.Code != fsm.CodeForbidden {
			t.Errorf("got %v, want it to be forbidden", err)
		}
	})
}

func TestADiffAcceptsAndRefusesWhatAChangeWould(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		ctx, sub := t.Context(), commandWith("spark.day", "day={{HA_DISPATCHER_SCHEDULED_DATE}}")
		assert.NoError(t, errorOf(s.svc.SetSchedule(ctx, "s", daily, sub, 0, dispatcher.Request{User: "ann"})))
		assert.NoError(t, s.svc.SetQuota(ctx, api.QuotaChange{Queue: "default", AllowedUsers: &[]string{"ann"}}, dispatcher.Request{}))
		for _, when := range []dispatcher.ScheduleTimes{{Cron: "never"}, {Cron: "@daily", Overlap: "sometimes"}} {
			if errorOf(s.svc.DiffSchedule(ctx, "s", when, sub, "")) == nil {
				t.Errorf("%+v was accepted", when)
			}
		}
		if _, err := s.svc.DiffSchedule(ctx, "s", dispatcher.ScheduleTimes{Cron: "@hourly"}, sub, ""); err != nil {
			t.Errorf("the owner may use the queue, but: %v", err)
		}
	})
}

func TestAChangeOfAScheduleShowsNoSecretThatItRepeatsElsewhere(t *testing.T) {
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		const secret = "hunter2_conf"
		also := func(key, value string) launch.Submission {
			sub := commandWith("spark.db.password", secret)
			sub.Properties[key] = value
			return sub
		}
		for name, sub := range map[string]launch.Submission{
			"moved":   commandWith("spark.plain", secret),
			"invalid": also("spark.driver.memory", secret),
			"warning": also("spark.plain", "{{HA_DISPATCHER_"+secret+"}}"),
		} {
			assert.NoError(t, errorOf(s.svc.SetSchedule(t.Context(), name, daily, also("spark.plain", "x"), 0, dispatcher.Request{})))
			old, _ := s.state.View().Schedule(name)
			diff, _ := s.svc.DiffSchedule(t.Context(), name, daily, sub, "")
			shown, _ := json.Marshal(diff)
			warnings, err := s.svc.SetSchedule(t.Context(), name, daily, sub, old.Revision, dispatcher.Request{})
			text := fmt.Sprint(string(shown), warnings, err, slices.Collect(s.state.View().Journal))
			if strings.Contains(text, "hunter2") {
				t.Errorf("%s: got %s, want no secret in it", name, text)
			}
			if (err != nil) != (name == "invalid") {
				t.Errorf("%s: got the error %v, want one: %t", name, err, name == "invalid")
			}
		}
	})
}

// Every reader sees the journal.
func TestTheJournalHasNoValueOfASchedulesVariables(t *testing.T) {
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		assert.NoError(t, errorOf(s.svc.SetSchedule(t.Context(), "s", daily, commandWith("spark.plain", "x"), 0, dispatcher.Request{})))
		old, _ := s.state.View().Schedule("s")
		sub := commandWith("spark.plain", "shown")
		sub.Environment = map[string]string{"OPENAI_KEY": "value-1"}
		sub.Properties["spark.executorEnv.A"], sub.Properties["spark.mesos.driverEnv.B"] = "value-2", "value-3"
		assert.NoError(t, errorOf(s.svc.SetSchedule(t.Context(), "s", daily, sub, old.Revision, dispatcher.Request{})))
		journal := fmt.Sprint(slices.Collect(s.state.View().Journal))
		assert.Contains(t, journal, "OPENAI_KEY", "spark.executorEnv.A", "spark.mesos.driverEnv.B", "spark.plain=shown")
		assert.NotContains(t, journal, "value-")
	})
}

func TestAMisspeltPlaceholderIsBlamedOnTheCommandThatNamesTheRun(t *testing.T) {
	const text = "echo {{HA_DISPATCHER_DATE}}"
	sub := launch.Submission{Properties: map[string]string{launch.KeyAppName: text, launch.KeyCommand: text}}
	got, err := newStage(t, nil).svc.SetSchedule(t.Context(), "s", daily, sub, 0, dispatcher.Request{})
	assert.NoError(t, err)
	if len(got) != 1 || got[0].Key != launch.KeyCommand {
		t.Errorf("got %v, want one warning about the command", got)
	}
}

func TestAChangeOfAScheduleKeepsAndHidesTheSecretsInItsEnvironment(t *testing.T) {
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		sub := launch.Submission{Properties: command.Properties, Environment: props{"DB_PASSWORD": "hunter2-env", "MODE": "slow"}}
		assert.NoError(t, errorOf(s.svc.SetSchedule(t.Context(), "s", daily, sub, 0, dispatcher.Request{})))
		sub.Environment = props{"DB_PASSWORD": redact.Mask, "MODE": "fast"}
		diff, err := s.svc.DiffSchedule(t.Context(), "s", daily, sub, "")
		assert.NoError(t, err)
		assert.Equal(t, "changes", len(diff.Changes), 1)
		shown, err := json.Marshal(diff)
		assert.NoError(t, err)
		assert.Contains(t, string(shown), "environmentVariables.MODE", "slow", "fast")
	})
}

func TestSettingAScheduleWarnsOfALimitAndOfADayWithoutARun(t *testing.T) {
	noon := func() time.Time { return time.Now().Add(12 * time.Hour) }
	onStage(t, func(c *dispatcher.Config) { c.Clock, c.LogTime = noon, noon }, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		assert.NoError(t, s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Cores: new(0.5)}, dispatcher.Request{}))
		warnings, err := s.svc.SetSchedule(t.Context(), "s", dispatcher.ScheduleTimes{Cron: "0 18 * * *"}, command, 0, dispatcher.Request{})
		assert.NoError(t, err)
		assert.Contains(t, fmt.Sprint(warnings), "cannot be launched")
		synctest.Wait()
		old, _ := s.state.View().Schedule("s")
		warnings, err = s.svc.SetSchedule(t.Context(), "s", dispatcher.ScheduleTimes{Cron: "0 6 * * *"}, command, old.Revision,
			dispatcher.Request{})
		assert.NoError(t, err)
		assert.Contains(t, fmt.Sprint(warnings), "leaves 2000-01-01 without a run")
	})
}

func TestAScheduleOfAnEarlierReleaseIgnoresItsFilesUntilTheyAreEdited(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		sub := commandWith("spark.files", "http://h/a")
		ignores := func() bool {
			old, _ := s.state.View().Schedule("s")
			hourly := dispatcher.ScheduleTimes{Cron: "@hourly"}
			assert.NoError(t, errorOf(s.svc.SetSchedule(t.Context(), "s", hourly, sub, old.Revision, dispatcher.Request{})))
			now, _ := s.state.View().Schedule("s")
			return assert.Must(dispatcher.DecodeSpec(now.Driver.Spec)).IgnoreFiles
		}
		earlier, _, err := launch.Describe(launch.DispatcherConf{Master: "127.0.0.1:5050"}, sub)
		assert.NoError(t, err)
		earlier.IgnoreFiles = true
		w := framework.Writer{Log: s.log, Term: 1, Clock: time.Now}
		assert.NoError(t, w.Do(t.Context(), fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
			Name: "s", Cron: "@daily", Timezone: "UTC", Overlap: schedule.OverlapForbid, Keep: 1,
			Driver: &fsmpb.SubmitDriver{Spec: assert.Must(dispatcher.EncodeSpec(earlier))},
		}}))
		assert.Equal(t, "ignored after another change", ignores(), true)
		sub = commandWith("spark.files", "http://h/b")
		assert.Equal(t, "ignored after a change of the files", ignores(), false)
		assert.Equal(t, "ignored after the next change", ignores(), false)
	})
}

func TestADiffComparesEachPartOfTheTimingWithItsOwnOldValue(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		when := dispatcher.ScheduleTimes{
			Cron: "@daily", Timezone: "Asia/Tokyo", Overlap: schedule.OverlapQueue, CatchUp: time.Hour, Jitter: time.Minute, Keep: 3,
		}
		assert.NoError(t, errorOf(s.svc.SetSchedule(t.Context(), "s", when, command, 0, dispatcher.Request{})))
		when = dispatcher.ScheduleTimes{
			Cron: "@weekly", Timezone: "UTC", Overlap: schedule.OverlapAllow, CatchUp: 2 * time.Hour, Jitter: time.Second, Keep: 4,
		}
		var got []string
		for _, c := range assert.Must(s.svc.DiffSchedule(t.Context(), "s", when, command, "")).Changes {
			got = append(got, c.Field+" "+*c.Old+" "+*c.New)
		}
		assert.Elements(t, "changes", got, []string{
			"catchUp 1h0m0s 2h0m0s", "cron @daily @weekly", "jitter 1m0s 1s", "keep 3 4", "overlap queue allow", "timezone Asia/Tokyo UTC",
		})
	})
}

func TestTheDefaultOverlapRuleDependsOnTheVariablesAndTheStoredRule(t *testing.T) {
	s := newStage(t, nil)
	s.log.Clocked.Store(true)
	set := func(name, overlap, command string) string {
		var revision uint64
		if old, found := s.state.View().Schedule(name); found {
			revision = old.Revision
		}
		sub := launch.Submission{Properties: map[string]string{launch.KeyCommand: command}}
		when := dispatcher.ScheduleTimes{Cron: "@daily", Overlap: overlap}
		_, err := s.svc.SetSchedule(t.Context(), name, when, sub, revision, dispatcher.Request{})
		assert.NoError(t, err)
		stored, _ := s.state.View().Schedule(name)
		return stored.Overlap
	}
	const placeholder = "load {{HA_DISPATCHER_PREVIOUS_SCHEDULED_DATE}}"
	assert.Equal(t, "a placeholder", set("a", "", placeholder), schedule.OverlapQueueAll)
	assert.Equal(t, "a variable", set("b", "", "load $HA_DISPATCHER_SCHEDULED_TIME"), schedule.OverlapQueueAll)
	assert.Equal(t, "only the name", set("c", "", "load {{HA_DISPATCHER_SCHEDULE}}"), schedule.OverlapForbid)
	assert.Equal(t, "a stored forbid", set("c", "", placeholder), schedule.OverlapForbid)
	assert.Equal(t, "a stored queue-all", set("a", "", "load"), schedule.OverlapQueueAll)
	s.log.Version.Store(12)
	assert.Equal(t, "during an upgrade", set("e", "", placeholder), schedule.OverlapForbid)
	assert.Equal(t, "a choice", set("d", schedule.OverlapForbid, placeholder), schedule.OverlapForbid)
}

func TestAServerWithoutAJarWaitsForTheUpgrade(t *testing.T) {
	s := newStage(t, nil)
	s.log.Clocked.Store(true)
	server := launch.Submission{MainClass: "org.apache.spark.sql.connect.service.SparkConnectServer"}
	daily := dispatcher.ScheduleTimes{Cron: "@daily"}
	_, err := s.svc.SetSchedule(t.Context(), "before", daily, server, 0, dispatcher.Request{})
	assert.NoError(t, err)
	s.log.Version.Store(12)
	_, err = s.svc.Submit(t.Context(), server, dispatcher.Request{})
	assert.ErrorContains(t, err, "a server without a jar")
	_, err = s.svc.SetSchedule(t.Context(), "after", daily, server, 0, dispatcher.Request{})
	assert.ErrorContains(t, err, "a server without a jar")
}
