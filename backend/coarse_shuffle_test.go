package backend

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// registrations are the calls of Register. The first one fails, and the others last.
type registrations chan string

func (r registrations) Register(ctx context.Context, addr, app string, timeout, interval time.Duration) error {
	r <- fmt.Sprint(addr, " ", app, " ", timeout, " ", interval)
	if len(r) == 1 {
		return errors.New("not yet")
	}
	<-ctx.Done()
	return ctx.Err()
}

// Two executors run on an agent. Dynamic allocation ends them, and others still read their
// files, also when the next leader subscribes.
func TestTheShuffleServiceOfAnAgentKnowsTheApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		services := make(registrations, 10)
		s := suiteWith(t, func(c *Config) {
			c.Shuffle = services
			c.Log.(*fake.Log).Clocked.Store(true)
		}, "spark.shuffle.service.enabled", "true", "spark.shuffle.service.port", "7447", "spark.executor.cores", "1")
		s.offer(offerOf("1", 2*execMem, 2))
		s.launched("o1")
		everyExecutor := func(status mesos.TaskState, state fsm.ExecutorState) {
			for _, task := range []string{"0", "1"} {
				s.mesos.Update(task, "s1", status)
				s.in(task, state)
			}
			time.Sleep(time.Minute)
		}
		everyExecutor(mesos.TASK_RUNNING, fsm.ExecutorRunning)
		assert.Equal(t, "registrations, of which the first one failed", len(services), 2)
		everyExecutor(mesos.TASK_FINISHED, fsm.ExecutorFinished)
		s.mesos.End <- nil
		time.Sleep(time.Minute)
		assert.Equal(t, "registrations, with that by the next leader", len(services), 3)
		s.Close()
		close(services)
		for call := range services {
			assert.Equal(t, "call", call, "hosts1:7447 "+s.ApplicationID()+" 2m0s 10s")
		}
	})
}

// With the shuffle service, executors keep their files outside of the sandbox, each in a directory
// of its own.
func TestFilesForTheShuffleServiceOutliveTheSandbox(t *testing.T) {
	const own = `/spark-FW-[A-Z2-7]{26}`
	for _, c := range []struct {
		name, conf, app, want string
	}{
		{"the documented settings", "spark.shuffle.service.enabled=true", "FW", `^/tmp` + own + `$`},
		{"several directories", "spark.shuffle.service.enabled=true spark.local.dir=/a,/b/", "FW", `^/a` + own + `,/b` + own + `$`},
		{"the variable is stronger", "spark.shuffle.service.enabled=true spark.local.dir=/a spark.executorEnv.SPARK_LOCAL_DIRS=/v", "FW", `^/v` + own + `$`},
		{"a relative directory", "spark.shuffle.service.enabled=true spark.local.dir=/a,b", "FW", `^/a` + own + `,b$`},
		{"an id that is too long for a name", "spark.shuffle.service.enabled=true", strings.Repeat("x", 201), `^$`},
		{"as on YARN", "spark.shuffle.service.enabled=true spark.executorEnv.SPARK_EXECUTOR_DIRS=/v", "FW", `^$`},
		{"no service", "spark.local.dir=/a spark.executorEnv.SPARK_LOCAL_DIRS=.", "FW", `^\.$`},
		{"an id that is no name of a file", "spark.shuffle.service.enabled=true spark.executorEnv.SPARK_LOCAL_DIRS=/v", "a/b", `^/v$`},
	} {
		t.Run(c.name, func(t *testing.T) {
			command, err := settingsOf(t, nil, pairs(c.conf)...).Command(ExecutorSpec{AppID: c.app, ExecutorID: "0"})
			if err != nil {
				t.Fatal(err)
			}
			if dirs, _ := variable(command, "SPARK_LOCAL_DIRS"); !regexp.MustCompile(c.want).MatchString(dirs) {
				t.Errorf("%q, want %s", dirs, c.want)
			}
		})
	}
}

func TestExecutorsRunWithoutAShuffleRegistrar(t *testing.T) {
	s := newSuite(t, "spark.shuffle.service.enabled", "true")
	s.offer(offerOf("1", execMem, 1))
	s.launched("o1")
	s.mesos.Update("0", "s1", mesos.TASK_RUNNING)
	s.offer(offerOf("2", execMem, 1))
	s.launched("o2")
	s.in("0", fsm.ExecutorRunning)
}
