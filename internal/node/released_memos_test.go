package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// checkMemos checks what a cluster has since 0.7.0: outcomes, answers and named runs. It adds drivers, so it comes last.
func (d releasedData) checkMemos(nodes ...*node.Node) {
	d.t.Helper()
	for _, n := range nodes {
		d.checkDriverOutcomes(n)
		d.checkAnswer(n)
		d.wantRun(n, "run-succeeded", "1", api.RunSucceeded)
		d.wantRun(n, "run-succeeded-forgotten", "1", api.RunSucceeded)
		d.wantRun(n, "run-waiting", "1", api.RunAttached)
		d.wantRun(n, "run-running", "1", api.RunAttached)
		running, _ := n.State().View().Driver(d.driverOf("run-running"))
		assert.Equal(d.t, "the generations of the running driver", len(running.NamedRun.GetGenerations()), 2)
	}
	d.wantRun(nodes[0], "run-failed", "1", api.RunStarted)
	d.wantRun(nodes[0], "run-failed-forgotten", "1", api.RunStarted)
	d.wantRun(nodes[0], "run-succeeded", "2", api.RunStarted)
	d.wantRun(nodes[0], "run-succeeded-forgotten", "2", api.RunStarted)
}

// checkDriverOutcomes compares what is left of the drivers whose records were deleted.
func (d releasedData) checkDriverOutcomes(n *node.Node) {
	d.t.Helper()
	outcomes, _ := d.shown("outcomes").(object)
	for _, name := range []string{"finished-forgotten", "failed-forgotten", "run-succeeded-forgotten", "run-failed-forgotten"} {
		got := answer[object](d.t, n, "/v1/drivers/"+d.driverOf(name)+"?outcome=true")
		d.compare(name, outcomes[name], got)
		assert.Equal(d.t, name+" has only an outcome", got["forgotten"] == true, true)
	}
}

// checkAnswer repeats the request with which the release deleted a schedule.
func (d releasedData) checkAnswer(n *node.Node) {
	d.t.Helper()
	const path = "/v1/schedules/deleted"
	var got object
	var replayed string
	testutil.WaitUntil(d.t, "an answer to the repeated deletion", func() bool {
		req, err := http.NewRequestWithContext(d.t.Context(), http.MethodDelete, asOperator(n, path), nil)
		assert.NoError(d.t, err)
		req.Close = true
		req.Header.Set("Idempotency-Key", "deletion")
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		assert.NoError(d.t, err)
		defer resp.Body.Close()
		got, replayed = nil, resp.Header.Get("Idempotency-Replayed")
		assert.NoError(d.t, json.NewDecoder(resp.Body).Decode(&got))
		return resp.StatusCode < http.StatusInternalServerError
	})
	d.compare("the repeated deletion", d.shown("DELETE "+path), got)
	assert.Equal(d.t, "the deletion is known as a repetition", replayed, "true")
}

// wantRun submits a named run again. Unless that starts a driver, it must return the one that the release started.
func (d releasedData) wantRun(n *node.Node, name, generation string, want api.RunDecision) {
	d.t.Helper()
	var request api.CreateRequest
	assert.NoError(d.t, json.Unmarshal([]byte(create), &request))
	got := d.submitRun(n, request, api.NamedRun{Name: name, Generation: generation})
	earlier := d.driverOf(name)
	// A run that knows its job refuses another one where it would attach.
	refused := !got.Success && name == "run-running"
	if (got.Run != want && !refused) || (got.SubmissionID == earlier) == (want == api.RunStarted) {
		d.t.Errorf("%s: generation %s of %s got %q and %s, want %q after %s", n.ID(), generation, name, got.Run, got.SubmissionID, want, earlier)
	}
}

// submitRun submits a named run as the operator.
func (d releasedData) submitRun(n *node.Node, request api.CreateRequest, run api.NamedRun) *api.SubmissionResponse {
	d.t.Helper()
	_, token, _ := strings.Cut(releasedOperator, ":")
	c, err := client.New(client.Config{Servers: []string{n.RESTURL()}, Token: token})
	assert.NoError(d.t, err)
	defer c.Close()
	got, err := c.SubmitRun(d.t.Context(), request, run, client.NewKey())
	if got == nil || len(got.Differences) == 0 { // another job is refused
		assert.NoError(d.t, err)
	}
	return got
}

// checkFingerprints checks what runs have since 0.8.0: their names, and fingerprints that today's code computes alike.
func (d releasedData) checkFingerprints(n *node.Node) {
	d.t.Helper()
	var shown struct {
		Job api.CreateRequest `json:"the job of run-spark"`
	}
	d.recorded("shown.json", &shown)
	shell := api.CreateRequest{Action: api.ActionCreate, ClientSparkVersion: "3.5.1", SparkProperties: map[string]string{
		"spark.app.name": "again", "spark.mesos.dispatcher.command": "true", "spark.driver.cores": "0.1", "spark.driver.memory": "32m",
	}}
	const allParts = "command application class arguments files environment resources queue properties"
	for name, jobs := range map[string]struct{ same, other api.CreateRequest }{
		"run-spark":               {shown.Job, shell},
		"run-succeeded":           {shell, shown.Job},
		"run-succeeded-forgotten": {shell, shown.Job},
	} {
		run, id := api.NamedRun{Name: name, Generation: "1"}, d.driverOf(name)
		same := d.submitRun(n, jobs.same, run)
		assert.Equal(d.t, "the driver of "+name, same.SubmissionID, id)
		assert.Elements(d.t, "the differences of the same job from "+name, same.Differences, nil)
		other := d.submitRun(n, jobs.other, run)
		assert.Elements(d.t, "the differences of another job from "+name, other.Differences, strings.Fields(allParts))
		driver := answer[api.Driver](d.t, n, "/v1/drivers/"+id+"?outcome=true")
		assert.Equal(d.t, "the run of "+id, api.NamedRun{Name: driver.RunName, Generation: driver.RunGeneration}, run)
	}
}

// driverOf returns the id of the release's driver with this name.
func (d releasedData) driverOf(name string) string {
	d.t.Helper()
	outcomes, _ := d.shown("outcomes").(object)
	if outcome, found := outcomes[name].(object); found {
		return fmt.Sprint(outcome["id"])
	}
	var drivers map[string]struct{ Name string }
	d.recorded("drivers.json", &drivers)
	for id, driver := range drivers {
		if driver.Name == name {
			return id
		}
	}
	d.t.Fatalf("the release has recorded no driver %s", name)
	return ""
}
