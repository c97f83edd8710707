package dispatcher_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// printing configures a node whose tasks all have this output.
func printing(stderr, stdout string) func(*dispatcher.Config) {
	return func(c *dispatcher.Config) {
		c.ReadFile = func(_ context.Context, f mesosapi.TaskFile, offset int64) ([]byte, int64, error) {
			text := map[string]string{"stderr": stderr, "stdout": stdout}[f.Name]
			size := int64(len(text))
			return []byte(text[min(offset, size):]), size, nil
		}
	}
}

// firstReason returns the recorded reason for the failure of a driver's first attempt, or "".
func (s *stage) firstReason(id string) string {
	d, _ := s.state.Driver(id)
	return d.Attempts[0].Failure.GetReason()
}

func TestANewLeaderDiagnosesTheRecentFailuresThatWereMissed(t *testing.T) {
	secondAttempt := map[fsm.DriverState]mesos.TaskState{fsm.DriverRunning: mesos.TASK_RUNNING, fsm.DriverQueued: mesos.TASK_DROPPED}
	for name, c := range map[string]struct {
		supervise string
		end       mesos.TaskState
		state     fsm.DriverState // when the leader changes
		outage    time.Duration
		diagnosed bool
	}{
		"failed":        {"false", mesos.TASK_FAILED, fsm.DriverFailed, 0, true},
		"retrying":      {"true", mesos.TASK_FAILED, fsm.DriverRetrying, 0, true},
		"queued again":  {"true", mesos.TASK_FAILED, fsm.DriverQueued, 0, true},
		"running again": {"true", mesos.TASK_FAILED, fsm.DriverRunning, 0, true},
		"long ago":      {"true", mesos.TASK_FAILED, fsm.DriverRunning, 2 * time.Hour, false},
		"lost":          {"true", mesos.TASK_LOST, fsm.DriverRunning, 0, false},
	} {
		t.Run(name, staged(nil, func(t *testing.T, before *stage, m *fake.Mesos) { // this leader cannot read output
			id := before.submit(props{"spark.driver.supervise": c.supervise})
			m.Update(before.start(m, id).TaskID.Value, "agent", c.end, exit("Command exited with status 1"))
			if next, again := secondAttempt[c.state]; again {
				time.Sleep(10 * time.Second) // longer than the back-off
				offers(m, "again")
				m.Update(before.want(m, "ACCEPT").Tasks[0].TaskID.Value, "agent", next)
			}
			before.in(id, c.state)
			before.depose()
			time.Sleep(c.outage)
			s := newStageOn(t, before.log, printing("java.io.IOException: full\n", ""))
			s.subscribed()
			time.Sleep(time.Second)
			assert.Equal(t, "the attempt has a reason", s.firstReason(id) != "", c.diagnosed)
		}))
	}
}

func TestTheReasonForAFailureComesFromTheRightFileWithoutSecrets(t *testing.T) {
	const (
		java   = "java.io.IOException: refused hunter22\n"
		python = "Traceback (most recent call last):\n  File \"app.py\", line 1, in <module>\nValueError: bad hunter22\n"
	)
	for _, c := range []struct{ app, stderr, want string }{
		{"app.jar", java, "IOException: refused "},
		{"app.jar", "", "ValueError: bad "},
		{"app.py", java, "ValueError: bad "},
	} {
		onStage(t, printing(c.stderr, python), func(t *testing.T, s *stage, m *fake.Mesos) {
			sub := commandWith("spark.db.password", "hunter22")
			sub.AppResource = "http://h/" + c.app
			r, err := s.svc.Submit(t.Context(), sub, dispatcher.Request{})
			assert.NoError(t, err)
			m.Update(s.start(m, r.DriverID).TaskID.Value, "agent", mesos.TASK_FAILED, exit("Command exited with status 1"))
			time.Sleep(time.Second)
			assert.Contains(t, s.firstReason(r.DriverID), c.want+redact.Mask)
		})
	}
}

func TestTheReasonForAFailureHidesTheSecretsOfTheDriverDefaults(t *testing.T) {
	tune := func(c *dispatcher.Config) {
		printing("java.io.IOException: hive refused hunter22\n", "")(c)
		// A mask in place of a short, ordinary word would reveal that word as a password.
		c.Launch.DriverDefaults = map[string]string{"spark.db.password": "hunter22", "spark.metastore.password": "hive"}
	}
	onStage(t, tune, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.submit(nil)
		m.Update(s.start(m, id).TaskID.Value, "agent", mesos.TASK_FAILED, exit("Command exited with status 1"))
		time.Sleep(time.Second)
		assert.Contains(t, s.firstReason(id), "IOException: hive refused "+redact.Mask)
	})
}

func TestASandboxThatTheImagesUserCannotReadIsTheReasonForAMissingFile(t *testing.T) {
	cmd := exec.Command("/bin/sh", "-c", spark.WritableSandbox(""))
	cmd.Env = append(os.Environ(), "MESOS_SANDBOX=/none", "TMPDIR="+t.TempDir())
	warning := strings.TrimSpace(string(assert.Must(cmd.CombinedOutput())))
	assert.Contains(t, warning, "cannot read", "user=UID", " /etc/passwd:/etc/passwd:ro ")
	const noPython = `java.io.IOException: Cannot run program "python3": error=2, No such file or directory`
	const noClass, ownError = "Error: Failed to load class Main.", "Error: no rows"
	const noTable = "org.apache.spark.sql.AnalysisException: Table or view not found: sales"
	for name, c := range map[string]struct{ app, stderr, stdout, want string }{
		"a table":            {"local:///app.jar", noTable, "", noTable},
		"a fetched file":     {"local:///app.jar", "java.io.FileNotFoundException: optional.conf", "", warning},
		"a jar":              {"http://h/app.jar", noClass, "", warning},
		"a script":           {"http://h/app.py", "", "python3: can't open file 'app.py': [Errno 2] No such file or directory", warning},
		"a file":             {"http://h/app.jar", `Exception in thread "main" java.io.FileNotFoundException: a.csv`, "", warning},
		"no Python":          {"http://h/app.py", noPython, "", noPython},
		"another failure":    {"http://h/app.jar", ownError, "", ownError},
		"a jar in the image": {"local:///app.jar", noClass, "", noClass},
	} {
		t.Run(name, staged(printing(warning+"\n"+c.stderr, c.stdout), func(t *testing.T, s *stage, m *fake.Mesos) {
			r, err := s.svc.Submit(t.Context(), launch.Submission{AppResource: c.app, MainClass: "Main", Properties: props{
				"spark.app.name": "a", "spark.driver.memory": "64m", "spark.mesos.executor.docker.image": "i",
				"spark.mesos.appJar.local.resolution.mode": "container", "spark.mesos.uris": "http://h/optional.conf",
			}}, dispatcher.Request{})
			assert.NoError(t, err)
			m.Update(s.start(m, r.DriverID).TaskID.Value, "agent", mesos.TASK_FAILED, exit("Container exited with status 101"))
			time.Sleep(time.Second)
			assert.Equal(t, "the reason as users see it", query.Redact(s.firstReason(r.DriverID)), c.want)
		}))
	}
}

// Mesos' message says only that the fetcher has failed.
func TestADriverThatIsQueuedAgainShowsWhichFileCouldNotBeFetched(t *testing.T) {
	const cause = "Failed to fetch 'http://h/app.jar': Error downloading resource, received HTTP return code 404"
	stderr := "E1221 10:32:46.123456  4711 fetcher.cpp:613] EXIT with status 1: " + cause + "\n"
	onStage(t, printing(stderr, ""), func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, nil)
		m.Update(id, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) {
			st.Reason, st.Message = mesos.REASON_CONTAINER_LAUNCH_FAILED.Enum(), new("Failed to launch container: Failed to fetch all URIs")
		})
		time.Sleep(time.Second)
		assert.Contains(t, query.AttemptFailure(s.in(id, fsm.DriverQueued).Attempts[0]), cause)
	})
}
