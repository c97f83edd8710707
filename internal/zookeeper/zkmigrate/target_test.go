package zkmigrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// scripted is a cluster whose responses a test sets.
type scripted struct {
	memory
	framework api.Framework
	drivers   []api.Summary
	record    importapi.Record
	onImport  func(importapi.Request) (*importapi.Response, error)
	retireErr error
	retired   []bool // force, for each call of Retire
	listErr   error
}

func (s *scripted) Cluster(context.Context) (*api.Cluster, error) {
	return &api.Cluster{Framework: s.framework, Nodes: []api.ClusterNode{{ID: "n1"}, {ID: "n2"}}}, nil
}
func (s *scripted) ImportRecord(context.Context) (*importapi.Record, error) { return &s.record, nil }
func (s *scripted) Drivers(context.Context, client.ListOptions) iter.Seq2[api.Summary, error] {
	return func(yield func(api.Summary, error) bool) {
		for _, d := range s.drivers {
			if !yield(d, nil) {
				return
			}
		}
	}
}
func (s *scripted) Import(ctx context.Context, r importapi.Request) (*importapi.Response, error) {
	if s.onImport != nil {
		return s.onImport(r)
	}
	return s.memory.Import(ctx, r)
}
func (s *scripted) Get(_ context.Context, id string) (*api.Driver, error) {
	d := new(api.Driver)
	d.AppResource, d.MainClass = "http://h/"+id+".jar", "Main"
	switch id {
	case "secret":
		d.Properties = map[string]string{"password": redact.Mask}
		d.Environment, d.AppArgs = map[string]string{"A": "b"}, []string{"x"}
	case "upload":
		d.AppResource = uploadref.Prefix + "0"
	}
	return d, nil
}
func (s *scripted) Schedules(context.Context) (*api.ScheduleList, error) {
	list := &api.ScheduleList{Schedules: make([]api.Schedule, 1)}
	list.Schedules[0].Name = "nightly"
	return list, s.listErr
}
func (s *scripted) Apps(context.Context) (*api.AppList, error) {
	return &api.AppList{Applications: []api.AppStatus{{ID: "live"}, {ID: "over", State: api.AppStopped}}}, s.listErr
}
func (s *scripted) Retire(_ context.Context, force bool) (*api.Cluster, error) {
	s.retired = append(s.retired, force)
	s.framework.Retired = s.retireErr == nil
	return nil, s.retireErr
}

// outcomes returns an onImport that responds to each driver with this outcome and reason.
func outcomes(outcome, reason string) func(importapi.Request) (*importapi.Response, error) {
	return func(r importapi.Request) (*importapi.Response, error) {
		out := new(importapi.Response)
		for _, d := range r.Drivers {
			out.Drivers = append(out.Drivers, importapi.DriverOutcome{ID: d.ID, Outcome: outcome, Reason: reason})
		}
		return out, nil
	}
}

func onePlan() *Plan {
	drivers := []importapi.Driver{{ID: "d", State: "QUEUED", SubmittedMs: 1}}
	return &Plan{FrameworkID: "fw", Drivers: drivers, paths: map[string][]string{"d": {"/d"}}}
}

func TestEachOutcomeOfAnImportIsReportedInItsList(t *testing.T) {
	for name, c := range map[string]struct {
		report  Report
		outcome string
		dryRun  bool
		want    string
		err     error
	}{
		"imported":              {Report{Complete: true}, importapi.Imported, false, "why\n\nThe cluster has taken over.", nil},
		"imported so far":       {Report{}, importapi.Imported, false, "\ntaken over: 1\n  QUEUED    d", nil},
		"known":                 {Report{}, importapi.Known, false, "\nalready there: 1\n", nil},
		"a preview":             {Report{DryRun: true}, importapi.Imported, true, "\nwould be taken over: 1\n", nil},
		"the trial":             {Report{}, importapi.Imported, true, "ZooKeeper\n\nThe cluster has not taken over.", nil},
		"refused in the trial":  {Report{}, importapi.Refused, true, "\ncannot be taken over: 1\n  d  why\n", nil},
		"refused in the import": {Report{}, importapi.Refused, false, "\nrefused: 1\n", ErrInUse},
		"repeated and known":    {Report{Already: true}, importapi.Known, true, "\nalready there: 1\n", nil},
		"repeated and gone":     {Report{Already: true}, importapi.Refused, true, "ended and forgotten, or left out: 1\n", nil},
	} {
		target := &scripted{onImport: outcomes(c.outcome, "why")}
		sent, err := sendDrivers(t.Context(), target, onePlan(), c.dryRun, func(string, int, int) {})
		c.report.add(sent, c.dryRun)
		assert.ErrorIs(t, name, err, c.err)
		assert.Contains(t, textOf(t, &c.report), c.want)
	}
	r := &Report{
		Already: true, Warnings: []string{"careful"}, Differences: []Difference{{ID: "a\nb", Change: "added", Name: "etl", Path: "/p"}},
		Known: []Line{{ID: "d", TaskID: "t", AgentID: "a", Retries: 2}},
	}
	assert.Contains(t, textOf(t, r), `added     "a\nb"  etl  /p`, "task t on agent a  2 failures", "warning: careful", "Nothing was changed")
}

func TestAnImportWithoutAResultForEachDriverFails(t *testing.T) {
	target := &scripted{onImport: func(importapi.Request) (*importapi.Response, error) { return new(importapi.Response), nil }}
	_, err := sendDrivers(t.Context(), target, onePlan(), false, nil)
	assert.ErrorContains(t, err, "results for 0 of 1 drivers")
}

func TestNoDriverIsLeftOutWithoutAFile(t *testing.T) {
	c, bad := assert.Must(compare(t.Context(), new(scripted), onePlan())), []Quarantined{{ID: "bad"}}
	_, err := c.leaveOut(bad, "")
	assert.ErrorIs(t, "without a file", err, ErrQuarantine)
	_, err = c.leaveOut(bad, t.TempDir())
	assert.ErrorContains(t, err, "not from this migration")
}

func TestTheQuarantineFileKeepsADriverThatIsGoneFromZooKeeper(t *testing.T) {
	file := filepath.Join(t.TempDir(), "left.json")
	gone, changed := Quarantined{ID: "gone", Data: []byte("a")}, Quarantined{ID: "d", Data: []byte("b")}
	target := &scripted{record: importapi.Record{Entries: []importapi.Entry{{ID: "gone", LeftOut: true, Digest: digest(nil, gone.Data)}}}}
	c := assert.Must(compare(t.Context(), target, onePlan()))
	assert.Must(saveQuarantine(file, c, nil))
	_, err := os.Stat(file)
	assert.ErrorIs(t, "the file, if nothing is left out", err, os.ErrNotExist)
	assert.Must(saveQuarantine(file, c, []Quarantined{gone, changed}))
	warnings := assert.Must(saveQuarantine(file, c, nil))
	assert.Equal(t, "the entries", len(quarantineIn(t, file)), 2)
	assert.Contains(t, warnings, "earlier entry for gone", "earlier entry for d,")
}

func TestAClusterWithAnotherFrameworkIsRefused(t *testing.T) {
	_, err := compare(t.Context(), &scripted{framework: api.Framework{ID: "other"}}, onePlan())
	assert.ErrorIs(t, "the comparison", err, ErrInUse)
}

func TestWithoutDigestsAChangeIsFoundByStateAndAttempt(t *testing.T) {
	retrying := &importapi.Driver{State: "RETRYING"}
	for name, c := range map[string]struct {
		stored   *importapi.Driver
		recorded *importapi.Entry
		state    string
		want     bool
	}{
		"as recorded":             {retrying, &importapi.Entry{State: "RETRYING"}, "", false},
		"another attempt":         {retrying, &importapi.Entry{State: "RETRYING", Attempt: 1}, "", true},
		"recorded but unreadable": {nil, &importapi.Entry{State: "RETRYING"}, "", true},
		"known but unreadable":    {nil, nil, "RUNNING", true},
		"failed only there":       {retrying, nil, "RUNNING", true},
		"finished here":           {retrying, nil, "FINISHED", true},
		"failed in both":          {retrying, nil, "RETRYING", false},
	} {
		cmp := &comparison{known: map[string]api.Summary{"d": {State: c.state, AttemptCount: 1}}}
		if c.recorded != nil {
			cmp.recorded = map[string]importapi.Entry{"d": *c.recorded}
		}
		_, changed := cmp.classify("d", &storedDriver{driver: c.stored})
		assert.Equal(t, name, changed, c.want)
	}
}

func TestWithoutARecordOnlyANewerValidDriverCountsAsAdded(t *testing.T) {
	const valid = "the import is over"
	for name, c := range map[string]struct {
		reason, queue string
		retainsAll    bool
		submittedMs   int64
		want          origin
	}{
		"newer": {valid, "", true, 2, added}, "older": {valid, "", true, 1, uncertain}, "in a queue": {valid, "etl", true, 2, uncertain},
		"perhaps forgotten": {valid, "", false, 2, uncertain}, "invalid": {"no jar", "", true, 2, leftOut},
	} {
		p, late := onePlan(), importapi.Driver{ID: "late", SubmittedMs: c.submittedMs}
		late.Submission.SparkProperties = map[string]string{"spark.mesos.dispatcher.queue": c.queue}
		p.Drivers = append(p.Drivers, late)
		target := &scripted{
			framework: api.Framework{ID: "fw", State: "SUBSCRIBED"}, drivers: []api.Summary{{ID: "d"}},
			record: importapi.Record{RetainsAllDrivers: c.retainsAll}, onImport: outcomes(importapi.Refused, c.reason),
		}
		assert.Equal(t, name, assert.Must(compare(t.Context(), target, p)).stored["late"].origin, c.want)
	}
}

func TestAConnectedSchedulerStopsAMigrationUnlessItIsForced(t *testing.T) {
	failure := errors.New("no master")
	for name, c := range map[string]struct {
		o         Options
		connected bool
		err, want error
		warnings  int
	}{
		"disconnected":           {},
		"connected":              {connected: true, want: ErrAlive},
		"connected, forced":      {o: Options{Force: true}, connected: true, warnings: 1},
		"connected, dry run":     {o: Options{DryRun: true}, connected: true, warnings: 1},
		"no response":            {err: failure, want: failure},
		"no response, forced":    {o: Options{Force: true}, err: failure, warnings: 1},
		"no response in dry run": {o: Options{DryRun: true}, err: failure, want: failure},
	} {
		c.o.Mesos = func(context.Context, string) (Framework, error) { return Framework{Connected: c.connected}, c.err }
		f, warnings, err := checkDisconnected(t.Context(), c.o, "fw")
		assert.ErrorIs(t, name, err, c.want)
		assert.Equal(t, name+": warnings", len(warnings), c.warnings)
		assert.Equal(t, name+": the response is returned", f != nil, c.err == nil)
	}
	_, warnings, err := checkDisconnected(t.Context(), Options{}, "fw")
	assert.NoError(t, err)
	assert.Contains(t, warnings, "Mesos was not asked")
}

func TestConnectedTakesPrecedenceOverActive(t *testing.T) {
	for fields, want := range map[string]bool{
		`"active":true`: true, `"active":true,"connected":false`: false, `"active":false,"connected":true`: true,
	} {
		f := assert.Must(findFramework(strings.NewReader(`{"frameworks":[{"id":"fw",`+fields+`}]}`), "fw"))
		assert.Equal(t, fields, f.Connected, want)
	}
}

func TestCredentialsFollowOnlySafeRedirects(t *testing.T) {
	request := func(url string) *http.Request {
		return httptest.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	}
	previous := request("https://standby/")
	previous.SetBasicAuth("spark", "secret")
	secure, plain := request("https://leader/"), request("http://leader/")
	assert.NoError(t, keepCredentials(secure, []*http.Request{previous}))
	assert.Equal(t, "the credentials with TLS", secure.Header.Get("Authorization"), previous.Header.Get("Authorization"))
	assert.ErrorContains(t, keepCredentials(plain, []*http.Request{previous}), "without TLS")
	assert.ErrorContains(t, keepCredentials(secure, make([]*http.Request, maxRedirects)), "keep redirecting")
}

func TestARollbackIsRefusedWhileItCouldBecomeOutdated(t *testing.T) {
	connected := func(context.Context, string) (Framework, error) { return Framework{Connected: true}, nil }
	differing := func(_ context.Context, m api.ClusterNode) (string, error) { return m.ID, nil }
	for name, c := range map[string]struct {
		state   string
		retired bool
		o       Options
		want    error
		warning string
	}{
		"cut off":                 {state: "DISCONNECTED"},
		"subscribed":              {state: "SUBSCRIBED", want: ErrConnected},
		"subscribed, dry run":     {state: "SUBSCRIBED", o: Options{DryRun: true, Mesos: connected}, warning: "more drivers can start"},
		"partly cut off":          {state: "DISCONNECTED", o: Options{MasterOf: differing}, want: ErrConnected},
		"partly cut off, retired": {state: "DISCONNECTED", retired: true, o: Options{MasterOf: differing}},
		"the old one runs":        {state: "DISCONNECTED", o: Options{Mesos: connected}, want: ErrAlive},
		"the old one, forced":     {state: "DISCONNECTED", o: Options{Mesos: connected, Force: true}, warning: "is alive"},
	} {
		target := &scripted{
			framework: api.Framework{ID: "fw", State: c.state, Retired: c.retired}, drivers: []api.Summary{{ID: "d", State: "QUEUED"}},
		}
		r, err := assert.Must(compare(t.Context(), target, onePlan())).checkedRollback(t.Context(), c.o, target)
		assert.ErrorIs(t, name, err, c.want)
		if err == nil {
			assert.Contains(t, r.Warnings, c.warning)
			assert.Equal(t, name+": preview and retired", [2]bool{r.Preview, r.Retired}, [2]bool{c.o.DryRun, c.retired})
		}
	}
}

func TestARollbackRetiresTheClusterOrSaysThatItCouldNot(t *testing.T) {
	for status, want := range map[int]string{
		0: "The cluster is retired", http.StatusConflict: "was not retired", http.StatusForbidden: "",
	} {
		target := &scripted{framework: api.Framework{ID: "fw", State: "DISCONNECTED"}, drivers: []api.Summary{{ID: "d", State: "FINISHED"}}}
		if status != 0 {
			target.retireErr = &client.APIError{Status: status}
		}
		r, retired, err := retireIfCutOff(t.Context(), Options{}, target, onePlan())
		assert.Equal(t, fmt.Sprint("retired with the status ", status), retired, status == 0)
		assert.Equal(t, fmt.Sprint("failed with the status ", status), err != nil, want == "")
		if err == nil {
			var notes strings.Builder
			assert.NoError(t, r.WriteNotes(&notes))
			assert.Contains(t, &notes, want, "Entries to delete: 1")
		}
		_, err = retireConnected(t.Context(), Options{}, target, onePlan())
		assert.ErrorIs(t, "retiring by force", err, target.retireErr)
		assert.Elements(t, "force", target.retired, []bool{false, true})
	}
}

func TestRetiringWaitsUntilMesosHasNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		o := Options{Mesos: func(context.Context, string) (Framework, error) {
			return Framework{Connected: time.Since(start) < time.Second}, nil
		}}
		assert.Equal(t, "retired", assert.Must(retireConnected(t.Context(), o, new(scripted), onePlan())).framework.Retired, true)
		assert.Equal(t, "the wait", time.Since(start), time.Second)
	})
}

func TestARollbackWarnsOfWhatItCannotUndo(t *testing.T) {
	for name, c := range map[string]struct {
		framework api.Framework
		driver    api.Summary
		want      string
	}{
		"never imported": {api.Framework{}, api.Summary{ID: "d", State: "QUEUED"}, "has imported nothing"},
		"removed":        {api.Framework{ID: "fw", State: "REMOVED"}, api.Summary{ID: "d", State: "QUEUED"}, frameworkIDNode},
		"run elsewhere":  {api.Framework{ID: "fw", State: "NEW"}, api.Summary{ID: "x", State: "QUEUED"}, "x is gone from ZooKeeper"},
		"added":          {api.Framework{ID: "fw", State: "DISCONNECTED"}, api.Summary{ID: "x", State: "FINISHED"}, "d was added in ZooKeeper"},
	} {
		target := &scripted{framework: c.framework, drivers: []api.Summary{c.driver}, record: importapi.Record{Supported: true, Whole: true}}
		r := assert.Must(compare(t.Context(), target, onePlan())).rollback()
		assert.Contains(t, r.Warnings, c.want)
		assert.Equal(t, name+": drivers to submit again", len(r.Unknown), 0)
	}
}

func TestARollbackListsTheWorkThatTheOldDispatcherCannotDo(t *testing.T) {
	r, notes := &Rollback{Final: true, Launches: []Line{{ID: "d", State: "QUEUED", Reason: "why"}}}, new(strings.Builder)
	assert.NoError(t, r.addOtherWork(t.Context(), new(scripted)))
	assert.NoError(t, r.WriteNotes(notes))
	assert.Contains(t, notes, "no longer run: 1\n  nightly\n", "executors: 1\n  live\n", "will launch: 1\n  QUEUED    d    (why)",
		"holds only as long as", "Nothing to delete")
	assert.NoError(t, r.addOtherWork(t.Context(), &scripted{listErr: io.EOF}))
	assert.Contains(t, r.Warnings, "schedules could not be listed", "applications could not be listed")
}

func TestARollbackSavesExactlyTheSubmissionsThatHaveYetToRun(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "saved")
	save := func(o Options, drivers ...Line) *Rollback {
		r := &Rollback{Unknown: drivers, known: map[string]api.Summary{"plain": {}, "secret": {}, "launching": {}}}
		assert.NoError(t, r.saveSubmissions(t.Context(), o, new(scripted)))
		return r
	}
	files := func() (names []string) {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names
	}
	drivers := []Line{
		{ID: "secret", State: "QUEUED"}, {ID: "plain", State: "RETRYING"}, {ID: "upload", State: "QUEUED"},
		{ID: "launching", State: "LAUNCHING"}, {ID: "running", State: "RUNNING"},
	}
	assert.Contains(t, save(Options{}, drivers...).Warnings, "--save-submissions")
	save(Options{Submissions: dir, DryRun: true}, drivers...)
	assert.Elements(t, "the files of a dry run", files(), nil)

	r := save(Options{Submissions: dir}, drivers...)
	assert.Elements(t, "the files", files(), []string{"launching.json.unless-launched", "plain.json", "secret.json", "upload.json"})
	assert.Equal(t, "the files in the report", len(r.Saved), 4)
	assert.Contains(t, r.Warnings, "secret.json lacks its secrets", "upload.json uses uploaded files")
	assert.Equal(t, "the mode", assert.Must(os.Stat(dir+"/secret.json")).Mode().Perm(), 0o600)
	content := func(name string) string {
		return strings.Join(strings.Fields(string(assert.Must(os.ReadFile(dir+name)))), "")
	}
	assert.Contains(t, content("/plain.json"), `"CreateSubmissionRequest"`, `"appResource":"http://h/plain.jar"`, `"mainClass":"Main"`,
		`"appArgs":[]`, `"sparkProperties":{}`, `"environmentVariables":{}`, `"clientSparkVersion":"3`)
	assert.Contains(t, content("/secret.json"), `"appArgs":["x"]`, `"sparkProperties":{"password"`, `"environmentVariables":{"A":"b"}`)

	assert.NoError(t, os.WriteFile(dir+"/secret.json", []byte("edited"), 0o600))
	r = save(Options{Submissions: dir}, drivers[0])
	assert.Elements(t, "the files after a repetition", files(),
		[]string{"launching.json.unless-launched.outdated", "plain.json.outdated", "secret.json", "upload.json"})
	assert.Equal(t, "the edited file", content("/secret.json"), "edited")
	assert.Contains(t, r.Warnings, "upload.json is not part of this plan", "plain.json must not be submitted")
}
