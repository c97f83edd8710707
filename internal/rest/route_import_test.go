package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// importing is a node that takes over all drivers except those with odd names.
type importing struct {
	*node
	took     []dispatcher.ImportedDriver
	trials   int
	complete []string
	events   int // in the journal
}

func (n *importing) Record(*fsm.ClusterEvent) { n.events++ }

func (n *importing) Import(_ context.Context, framework string, all []dispatcher.ImportedDriver, dryRun bool) (outcomes []dispatcher.ImportOutcome, err error) {
	if n.err != nil {
		return nil, n.err
	}
	for _, d := range all {
		out := dispatcher.ImportOutcome{DriverID: d.ID, Known: d.ID == "known"}
		switch d.ID {
		case "bad":
			out.Err = &launch.InvalidError{Key: "spark.mesos.dispatcher.queue", Value: "x", Reason: "not declared"}
		case "warned":
			out.Warnings = []string{"careful"}
		}
		if dryRun {
			n.trials++
		} else {
			n.took = append(n.took, d)
		}
		outcomes = append(outcomes, out)
	}
	return outcomes, nil
}

func (n *importing) CompleteImport(_ context.Context, framework string) error {
	if framework != "fw" {
		return &fsm.RefusedError{Code: fsm.CodeFrameworkID, Message: "framework fw is committed"}
	}
	n.complete = append(n.complete, framework)
	return n.err
}

func (n *importing) ImportRecord(context.Context) (*importapi.Record, error) {
	return &importapi.Record{Entries: []importapi.Entry{}}, n.err
}

func (n *importing) RecordLeftOut(_ context.Context, _ string, in importapi.LeftOut) error {
	if _, unnamed := in.Digests[""]; unnamed {
		return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: "a driver has no id"}
	}
	return n.err
}

const importPath = "/v1/admin/import"

func driverJSON(ids ...string) string {
	var all []string
	for _, id := range ids {
		all = append(all, fmt.Sprintf(`{"id":%q,"state":"QUEUED","submission":{"appResource":"r","mainClass":"m","appArgs":["a"],"sparkProperties":{"k":"v"},"environmentVariables":null}}`, id))
	}
	return strings.Join(all, ",")
}

func TestAnImportReportsTheOutcomeOfEachDriver(t *testing.T) {
	doc := document(t)
	n := &importing{node: newNode()}
	s := newServer(t, testConfig(), n)
	for _, c := range []struct {
		name, body string
		want       importapi.Response
	}{
		{"trial", `{"frameworkId":"fw","dryRun":true,"complete":true,"drivers":[` + driverJSON("a", "bad") + `]}`,
			importapi.Response{FrameworkID: "fw", Drivers: []importapi.DriverOutcome{{ID: "a", Outcome: "imported"},
				{ID: "bad", Outcome: "refused", Reason: (&launch.InvalidError{Key: "spark.mesos.dispatcher.queue", Value: "x", Reason: "not declared"}).Error()}}}},
		{"each outcome", `{"frameworkId":"fw","drivers":[` + driverJSON("a", "known", "warned") + `]}`,
			importapi.Response{FrameworkID: "fw", Drivers: []importapi.DriverOutcome{{ID: "a", Outcome: "imported"},
				{ID: "known", Outcome: "known"}, {ID: "warned", Outcome: "imported", Warnings: []string{"careful"}}}}},
		{"end", `{"frameworkId":"fw","complete":true}`,
			importapi.Response{FrameworkID: "fw", Complete: true, Drivers: []importapi.DriverOutcome{}}},
	} {
		w := do(s, http.MethodPost, importPath, c.body)
		var got importapi.Response
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %d %s, %v, want 200 and %+v", c.name, w.Code, w.Body, err, c.want)
		}
		check(t, doc, s, http.MethodPost, importPath, c.body)
	}
	if n.trials != 4 || len(n.took) != 6 || len(n.complete) != 2 {
		t.Errorf("got %d dry runs, %d drivers and the completions %v, want 4, 6 and two", n.trials, len(n.took), n.complete)
	}
	refused := do(s, http.MethodPost, importPath, `{"frameworkId":"fw","complete":true,"drivers":[`+driverJSON("bad")+`]}`)
	if !strings.Contains(refused.Body.String(), `"complete":false`) || len(n.complete) != 2 {
		t.Errorf("with a refused driver: got %s and %d completions, want an incomplete import and still 2", refused.Body, len(n.complete))
	}
}

func TestAnImportedDriverArrivesWhole(t *testing.T) {
	n := &importing{node: newNode()}
	s := newServer(t, testConfig(), n)
	source, reason := int32(2), int32(1)
	d := importapi.Driver{
		ID: "d", SubmittedMs: 1, Cores: 2, MemoryMiB: 3, Supervise: true, State: "RETRYING", Attempt: 4, TaskID: "d-retry-4", AgentID: "a",
		FrameworkID: "fw-d", LaunchedMs: 5, Retries: 5, WaitSeconds: 16, NotBeforeMs: 7,
		Submission: importapi.Submission{AppResource: "r", MainClass: "m", AppArgs: []string{"x"}, SparkProperties: map[string]string{"k": "v"},
			EnvironmentVariables: map[string]string{"E": "1"}, ClientSparkVersion: "3.5.1"},
		Last: &importapi.Status{State: 3, Message: "m", Source: &source, Reason: &reason, AgentID: "a", ExecutorID: "e", Timestamp: 1.5,
			UUID: []byte{1, 2}},
	}
	body, err := json.Marshal(importapi.Request{FrameworkID: "fw", Drivers: []importapi.Driver{d}})
	assert.NoError(t, err)
	if w := do(s, http.MethodPost, importPath, string(body)); w.Code != 200 {
		t.Fatalf("got %d %s, want 200", w.Code, w.Body)
	}
	want := dispatcher.ImportedDriver{
		ID: "d", SubmittedMs: 1, Cores: 2, MemoryMiB: 3, Supervise: true, State: fsm.DriverRetrying, Attempt: 4, TaskID: "d-retry-4", AgentID: "a",
		FrameworkID: "fw-d", LaunchedMs: 5, Retries: 5, WaitSeconds: 16, NotBeforeMs: 7,
		Submission: launch.Submission{AppResource: "r", MainClass: "m", Args: []string{"x"}, Properties: map[string]string{"k": "v"},
			Environment: map[string]string{"E": "1"}, ClientSparkVersion: "3.5.1"},
		Last: &fsm.Status{State: 3, Message: "m", HasSource: true, Source: 2, HasReason: true, Reason: 1, AgentId: "a", ExecutorId: "e", Timestamp: 1.5, Uuid: []byte{1, 2}},
	}
	if got := n.took[0]; got.Last.String() != want.Last.String() {
		t.Errorf("status %v, want %v", got.Last, want.Last)
	} else if got.Last, want.Last = nil, nil; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

func TestAMalformedImportIsRefused(t *testing.T) {
	doc := document(t)
	n := &importing{node: newNode()}
	s := newServer(t, testConfig(), n)
	for name, c := range map[string]struct {
		body   string
		status int
	}{
		"no JSON":           {"x", 400},
		"no framework":      {`{"drivers":[]}`, 400},
		"unknown field":     {`{"frameworkId":"fw","drivers":[{"id":"a","lable":1}]}`, 400},
		"two values":        {`{"frameworkId":"fw"}{}`, 400},
		"too many":          {`{"frameworkId":"fw","drivers":[` + strings.Repeat("{},", importapi.MaxDrivers) + `{}]}`, 400},
		"too large":         {strings.Repeat(" ", 11<<20), 413},
		"another framework": {`{"frameworkId":"other","complete":true}`, 409},
	} {
		if got := check(t, doc, s, http.MethodPost, importPath, c.body); got != c.status {
			t.Errorf("%s: status %d, want %d", name, got, c.status)
		}
	}
	if len(n.took)+len(n.complete) > 0 {
		t.Errorf("got %d drivers and %d completions, want none", len(n.took), len(n.complete))
	}
	if got := check(t, doc, s, http.MethodPost, importPath, `{"frameworkId":"fw","leftOut":{"digests":{"":"a"}}}`); got != 400 {
		t.Errorf("a request that the state finds malformed: got status %d, want 400", got)
	}
	n.err = raftstore.ErrNoLeader
	for _, body := range []string{`{"frameworkId":"fw","drivers":[` + driverJSON("a") + `]}`, `{"frameworkId":"fw","complete":true}`} {
		if got := check(t, doc, s, http.MethodPost, importPath, body); got != 503 {
			t.Errorf("without a leader: got status %d, want 503", got)
		}
	}
}

func TestADryRunNeitherRecordsNorCompletesAnImport(t *testing.T) {
	n := &importing{node: newNode()}
	body := `{"frameworkId":"fw","dryRun":true,"complete":true,"leftOut":{"digests":{"":""}}}` // recording this would fail
	assert.Equal(t, "status", statusOf(newServer(t, testConfig(), n), "POST "+importPath, body), 200)
	assert.Equal(t, "completed imports", len(n.complete), 0)
}

func TestARefusedDriverKeepsAnImportOpenEvenIfLaterOnesAreAccepted(t *testing.T) {
	n := &importing{node: newNode()}
	body := `{"frameworkId":"fw","complete":true,"drivers":[` + driverJSON("bad", "a") + `]}`
	w := do(newServer(t, testConfig(), n), http.MethodPost, importPath, body)
	assert.Contains(t, w.Body.String(), `"complete":false`)
	assert.Equal(t, "completed imports", len(n.complete), 0)
}

func TestAnImportedStatusNeedsNoSourceOrReason(t *testing.T) {
	last := importedDriver(&importapi.Driver{Last: &importapi.Status{State: 3}}).Last
	assert.Equal(t, "it has a source", last.HasSource, false)
	assert.Equal(t, "it has a reason", last.HasReason, false)
}

func TestAnImportedDriverKeepsItsDigestAndItsCounters(t *testing.T) {
	d := importedDriver(&importapi.Driver{Digest: "digest", LaunchedMs: 1, Retries: 2})
	assert.Equal(t, "Digest", d.Digest, "digest")
	assert.Equal(t, "LaunchedMs", d.LaunchedMs, 1)
	assert.Equal(t, "Retries", d.Retries, 2)
}

func TestAnImportMayHaveTheLargestNumberOfDrivers(t *testing.T) {
	n := &importing{node: newNode()}
	body := `{"frameworkId":"fw","drivers":[` + strings.Repeat("{},", importapi.MaxDrivers-1) + `{}]}`
	assert.Equal(t, "status", statusOf(newServer(t, testConfig(), n), "POST "+importPath, body), 200)
	assert.Equal(t, "imported drivers", len(n.took), importapi.MaxDrivers)
}
