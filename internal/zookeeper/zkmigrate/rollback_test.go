package zkmigrate

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestARollbackDeletesWhatWouldRunTwice(t *testing.T) {
	const all, duplicate = "delete /second\ndelete /first\n", "delete /second\n"
	for name, c := range map[string]struct {
		origin                        origin
		framework, stored, ours, task string
		want                          string
		unknown                       int
	}{
		"still queued":           {imported, "SUBSCRIBED", "QUEUED", "QUEUED", "", duplicate, 0},
		"still running":          {imported, "DISCONNECTED", "RUNNING", "RUNNING", "d", duplicate, 0},
		"due for a retry":        {imported, "DISCONNECTED", "RUNNING", "RETRYING", "d", duplicate, 0},
		"launched":               {imported, "DISCONNECTED", "QUEUED", "LAUNCHING", "d", all, 1},
		"launched, subscribed":   {imported, "SUBSCRIBED", "QUEUED", "LAUNCHING", "d", all, 1},
		"relaunched":             {imported, "DISCONNECTED", "RUNNING", "RUNNING", "d-retry-1", all, 1},
		"being killed":           {imported, "DISCONNECTED", "RUNNING", "KILLING", "d", all, 1},
		"finished":               {imported, "DISCONNECTED", "RUNNING", "FINISHED", "d", all, 0},
		"forgotten":              {imported, "DISCONNECTED", "QUEUED", "", "", all, 0},
		"perhaps forgotten":      {uncertain, "DISCONNECTED", "QUEUED", "", "", all, 0},
		"quarantined":            {leftOut, "DISCONNECTED", "QUEUED", "", "", "", 0},
		"not yet imported":       {added, "NEW", "QUEUED", "", "", "", 0},
		"canceled in the import": {imported, "NEW", "QUEUED", "KILLED", "", all, 0},
		"kill never sent":        {imported, "NEW", "RUNNING", "KILLING", "d", duplicate, 0},
	} {
		cmp := &comparison{
			plan:      &Plan{paths: map[string][]string{"d": {"/first", "/second"}}},
			framework: api.Framework{ID: "fw", State: c.framework}, record: &importapi.Record{},
			stored: map[string]*storedDriver{"d": {origin: c.origin, driver: &importapi.Driver{State: c.stored, TaskID: "d"}}},
		}
		if c.ours != "" {
			cmp.known = map[string]api.Summary{"d": {ID: "d", State: c.ours, TaskID: c.task, Supervise: true}}
		}
		var got strings.Builder
		r := cmp.rollback()
		assert.NoError(t, r.WriteCommands(&got))
		if final := c.framework != "SUBSCRIBED"; got.String() != c.want || len(r.Unknown) != c.unknown || r.Final != final {
			t.Errorf("%s: %+v; want %q, %d unknown drivers and Final = %t", name, r, c.want, c.unknown, final)
		}
	}
}

func TestARollbackPreviewGivesNoCommandsAndNoAllClear(t *testing.T) {
	for _, deletions := range [][]Deletion{nil, {{Path: "/d"}}} {
		var commands, notes strings.Builder
		r := &Rollback{Preview: true, Deletions: deletions}
		assert.NoError(t, errors.Join(r.WriteCommands(&commands), r.WriteNotes(&notes)))
		if commands.Len() > 0 || !strings.Contains(notes.String(), "only a preview") || strings.Contains(notes.String(), "Nothing to delete") {
			t.Errorf("got the commands %q and the notes %q, want only a preview", &commands, &notes)
		}
	}
}

func TestARollbackNoticesANodeThatWasNotCutOff(t *testing.T) {
	for other, want := range map[string]error{"127.0.0.1:1": nil, "": nil, "m:5050": ErrConnected} {
		masters := map[string]string{"a": "127.0.0.1:1", "b": other}
		o := Options{MasterOf: func(_ context.Context, m api.ClusterNode) (string, error) { return masters[m.ID], nil }}
		r := new(Rollback)
		err := r.compareMasters(t.Context(), o, []api.ClusterNode{{ID: "a"}, {ID: "b"}})
		if warn := other == ""; !errors.Is(err, want) || (len(r.Warnings) > 0) != warn {
			t.Errorf("%q: got %v and the warnings %q; want %v, warning: %t", other, err, r.Warnings, want, warn)
		}
	}
}

func TestAnOddPathIsQuotedOrRefused(t *testing.T) {
	for path, want := range map[string]string{
		`/a"b`: `delete /a"b`, "/a b": `delete "/a b"`, `/a "b`: `delete '/a "b'`, `/a "'`: "", "/a\nls /": "",
	} {
		var got strings.Builder
		err := (&Rollback{Deletions: []Deletion{{Path: path}}}).WriteCommands(&got)
		if strings.TrimSpace(got.String()) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", path, &got, err, want)
		}
	}
}

func TestATaskLeftByARollbackIsNamedBeforeTheNextMigration(t *testing.T) {
	f, err := findFramework(strings.NewReader(`{"frameworks": [{"id": "fw", "tasks": [
		{"id": "a", "state": "TASK_RUNNING"}, {"id": "stray", "state": "TASK_RUNNING"}, {"id": "c", "state": "TASK_FINISHED"}]}]}`), "fw")
	assert.NoError(t, err)
	plan := &Plan{Drivers: []importapi.Driver{{ID: "a", TaskID: "a", State: "RUNNING"}}}
	for name, c := range map[string]struct {
		report Report
		want   string
	}{
		"imported":                  {Report{Imported: []Line{{ID: "a", TaskID: "a"}}}, "stray"},
		"stopped before the import": {Report{}, "stray"},
		"quarantined":               {Report{Quarantine: []Quarantined{{ID: "a"}}}, "a stray"},
	} {
		c.report.findCaveats(plan, nil, &f)
		var tasks []string
		for _, warning := range c.report.Caveats {
			if warning.Kind == "task" {
				tasks = append(tasks, strings.Fields(warning.Message)[2])
			}
		}
		if got := strings.Join(tasks, " "); got != c.want {
			t.Errorf("%s: got warnings about the tasks %q, want %q", name, got, c.want)
		}
	}
}

func TestARollbackNamesWhatTheOldDispatcherWillLaunch(t *testing.T) {
	c := &comparison{
		plan:      &Plan{paths: map[string][]string{}},
		framework: api.Framework{ID: "fw", State: "DISCONNECTED"}, record: &importapi.Record{},
		stored: map[string]*storedDriver{
			"finished":    {origin: imported, driver: &importapi.Driver{State: "QUEUED"}},
			"killed":      {origin: leftOut, driver: &importapi.Driver{State: "RUNNING", Supervise: true}},
			"quarantined": {origin: leftOut, driver: &importapi.Driver{State: "QUEUED"}},
			"queued":      {origin: imported, driver: &importapi.Driver{State: "QUEUED"}},
			"running":     {origin: imported, driver: &importapi.Driver{State: "RUNNING", Supervise: true}},
			"unreadable":  {origin: leftOut},
		},
		known: map[string]api.Summary{"finished": {State: "FINISHED"}, "queued": {State: "QUEUED"}, "running": {State: "RUNNING"}},
	}
	for id := range c.stored {
		c.plan.paths[id] = []string{"/" + id}
	}
	var got []string
	for _, d := range c.rollback().Launches {
		got = append(got, d.ID)
	}
	if want := "killed quarantined queued unreadable"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestARollbackFromARealZooKeeperRetiresTheCluster(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	mesos := startMesos(t, localmesos.Options{Resources: "cpus:0.05;mem:64"}) // too small for any driver
	store(t, server, DefaultDir, sample(t, "3.5.1"))
	n, c := startNode(t, mesos.Addr(), nil)
	ctx, o := t.Context(), options(server, DefaultDir)
	_, err := Run(ctx, o, Nodes{c})
	assert.NoError(t, err)
	subscribed := func() bool { return n.LeaderStatus().Subscribed }
	testutil.WaitUntil(t, "the subscription", subscribed)
	job := api.CreateRequest{
		Action: "CreateSubmissionRequest", ClientSparkVersion: "3.5.1", AppResource: "app.jar", MainClass: "Main",
		AppArgs: []string{"a b"}, EnvironmentVariables: map[string]string{},
		SparkProperties: map[string]string{"spark.app.name": "late", "spark.db.password": "secret"},
	}
	waiting, err := c.Submit(ctx, job, "")
	assert.NoError(t, err)

	o.Retire, o.DryRun = true, true
	o.Submissions = filepath.Join(t.TempDir(), "submissions")
	if r, err := PlanRollback(ctx, o, Nodes{c}); err != nil || r.Retired || n.State().Framework().Retired || len(r.Saved) > 0 {
		t.Fatalf("the dry run returned %+v, %v; want no change", r, err)
	}
	o.DryRun = false
	r, err := PlanRollback(ctx, o, Nodes{c})
	if err != nil || !r.Retired || len(r.Saved) != 1 || !strings.Contains(strings.Join(r.Warnings, ""), "lacks its secrets") {
		t.Fatalf("the rollback returned %+v, %v; want it to retire the cluster and save %s", r, err, waiting.SubmissionID)
	}
	saved, err := os.ReadFile(r.Saved[0])
	assert.NoError(t, err)
	assert.Contains(t, string(saved), `"a b"`)
	for _, name := range []string{filepath.Base(r.Saved[0]), queuedID + ".json", "another-cluster.json"} {
		assert.NoError(t, os.WriteFile(filepath.Join(o.Submissions, name), []byte("edited"), 0o600))
	}
	_, err = PlanRollback(ctx, o, Nodes{c})
	assert.NoError(t, err)
	left, _ := filepath.Glob(filepath.Join(o.Submissions, "*.json"))
	if saved, _ := os.ReadFile(r.Saved[0]); len(left) != 2 || string(saved) != "edited" {
		t.Errorf("a repetition has left %v, with %s; want the edited file and that of the other cluster", left, saved)
	}
	testutil.WaitUntil(t, "the end of the subscription", func() bool { return !subscribed() })
	if _, err := Run(ctx, o, Nodes{c}); !errors.Is(err, ErrInUse) {
		t.Errorf("another migration returned %v, want ErrInUse", err)
	}
	_, err = c.Reinstate(ctx)
	assert.NoError(t, err)
	testutil.WaitUntil(t, "a new subscription", subscribed)
}
