package zkmigrate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func kinds(all []Caveat) string {
	var out []string
	for _, d := range all {
		out = append(out, strings.TrimSpace(d.Kind+" "+d.DriverID))
	}
	return strings.Join(out, ", ")
}

func TestOnlyDriversThatMayBeLaunchedDifferentlyAreNamed(t *testing.T) {
	_, cluster := startNode(t, startMesos(t, localmesos.Options{}).URL(), map[string]string{"spark.mesos.maxDrivers": "2", "spark.mesos.role": "etl", "spark.mesos.principal": "new"})
	settings := nodeSettings(t.Context(), Nodes{cluster})
	for memory, want := range map[int64]string{
		1408: "arguments queued, arguments retrying, arguments supervised, arguments invalid, properties tab, heap, maxDrivers, principal",
		1024: "arguments plain, arguments queued, arguments retrying, arguments supervised, arguments invalid, properties tab, " +
			"maxDrivers, principal", // Spark 2
	} {
		plan := &Plan{FrameworkID: "f"}
		for _, d := range []struct{ id, state, arg, key, value string }{
			{"plain", "QUEUED", "select 1", "spark.a", "'quoted value'"},
			{"queued", "QUEUED", "'hunter2'", "spark.a", ""},
			{"retrying", "RETRYING", "", "spark.a", ""},
			{"supervised", "RUNNING", "'a'", "spark.a", ""},
			{"once", "RUNNING", "'a'", "spark.a", ""},
			{"invalid", "RUNNING", "'a'", "spark.mesos.dispatcher.queue", "undeclared"}, // it is launched in the default queue
			{"quarantined", "QUEUED", "'a'", "spark.mesos.dispatcher.queue", "undeclared"},
			{"tab", "QUEUED", "a", "spark.a", "hunter2\t"},
		} {
			plan.Drivers = append(plan.Drivers, importapi.Driver{ID: d.id, State: d.state, Supervise: d.id != "once", MemoryMiB: memory,
				Submission: importapi.Submission{AppResource: "/a.jar", MainClass: "M", AppArgs: []string{d.arg},
					SparkProperties: map[string]string{"spark.app.name": "a name", d.key: d.value}}})
		}
		r := &Report{DryRun: true}
		r.add(assert.Must(sendDrivers(t.Context(), Nodes{cluster}, plan, true, func(string, int, int) {})), true)
		r.findCaveats(plan, settings, &Framework{Listed: true, Roles: []string{"etl"}, User: settings.User})
		if got := kinds(r.Caveats); got != want || strings.Contains(fmt.Sprint(r.Caveats), "hunter2") {
			t.Errorf("with %d MiB stored: got %v, want %s, and no values", memory, r.Caveats, want)
		}
	}
}

func TestSpark2IsRecognizedByWhatItStored(t *testing.T) {
	for version, want := range map[string]bool{"2.4.8": true, "3.5.1": false, "3.5.1-scala2.13": false} {
		plan, err := MakePlan(treeOf(sample(t, version)))
		assert.NoError(t, err)
		for _, d := range plan.Drivers {
			if got := storedBySpark2(d); got != want {
				t.Errorf("%s of Spark %s: got %t, want %t", d.ID, version, got, want)
			}
		}
	}
}

func TestTheQueueIsComparedWithTheLimitThatApplies(t *testing.T) {
	taken := []Line{{State: "RUNNING"}, {State: "RUNNING"}, {State: "RETRYING"}}
	for range 201 {
		taken = append(taken, Line{State: "QUEUED"})
	}
	for node, want := range map[*api.ImportSettings]string{
		nil: "unchecked", {MaxDrivers: 200}: "maxDrivers", {MaxDrivers: 201}: "",
		{MaxDrivers: 1, CountLaunched: true}: "maxDrivers", {MaxDrivers: 3, CountLaunched: true}: "",
	} {
		if got := kinds(maxDriversCaveats(taken, node)); got != want {
			t.Errorf("%+v: got %q, want %q", node, got, want)
		}
	}
}

func TestTheFrameworkIsComparedWithTheNode(t *testing.T) {
	for answer, want := range map[string]string{
		`{"frameworks":[{"id":"f","user":"u","role":"*"}]}`:                 "",
		`{"frameworks":[{"id":"f","user":"u","roles":["*"]}]}`:              "",
		`{"frameworks":[{"id":"f","user":"u","roles":["*","a"]}]}`:          "role",
		`{"frameworks":[{"id":"f","user":"v","role":"a","principal":"p"}]}`: "principal, role, user",
		`{"frameworks":[{"id":"g"}]}`:                                       "unchecked",
		`{"completed_frameworks":[{"id":"f"}]}`:                             "framework",
	} {
		f, err := findFramework(strings.NewReader(answer), "f")
		assert.NoError(t, err)
		if got := kinds(frameworkCaveats(&f, &api.ImportSettings{Role: "*", User: "u"})); got != want {
			t.Errorf("%s: got %q, want %q", answer, got, want)
		}
		if got := kinds(frameworkCaveats(&f, nil)); f.Listed && got != "unchecked" {
			t.Errorf("%s with an older node: got %q, want unchecked", answer, got)
		}
	}
}
