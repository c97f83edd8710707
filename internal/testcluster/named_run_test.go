package testcluster_test

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestEachUserHasTheirOwnRunsAcrossAFailover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		job := launch.Submission{Properties: map[string]string{
			"spark.app.name": "too large to start", "spark.mesos.dispatcher.command": "true", "spark.driver.cores": "999",
		}}
		for _, want := range []api.RunDecision{api.RunStarted, api.RunAttached} {
			leader := c.WaitReady()
			for user, name := range map[string]string{"ann": "etl", "bob": "etl", "anne": "tl", "": "etl"} {
				got, err := leader.Inside().Service().SubmitRun(c.Ctx(), api.NamedRun{Name: name}, job, dispatcher.Request{User: user})
				if err != nil || got.Run != want {
					t.Errorf("run %q of %q: got %+v, %v; want %s", name, user, got, err, want)
				}
			}
			leader.Crash()
			leader.Start()
		}
	})
}

func TestARunKnowsItsJobAcrossAFailover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		submit := func(command, key string) (dispatcher.Receipt, error) {
			job := launch.Submission{Properties: map[string]string{"spark.mesos.dispatcher.command": command, "spark.driver.cores": "999"}}
			run := api.NamedRun{Name: "load"}
			return c.WaitReady().Inside().Service().SubmitRun(c.Ctx(), run, job, dispatcher.Request{Key: key})
		}
		first, err := submit("load orders", "")
		assert.NoError(t, err)
		for _, repeated := range []bool{false, true} {
			got, err := submit("load users", "key")
			assert.Contains(t, fmt.Sprint(err), first.DriverID, "differs in: command")
			assert.Elements(t, "differences", got.Differences, []string{"command"})
			assert.Equal(t, "repeated", got.Repeated, repeated)
			leader := c.WaitReady()
			leader.Crash()
			leader.Start()
		}
		got, err := submit("load orders", "")
		assert.NoError(t, err)
		assert.Equal(t, "the decision for the same job", got.Run, api.RunAttached)
	})
}
