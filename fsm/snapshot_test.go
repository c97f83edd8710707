package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// small returns a node with a driver in every state and some of everything else.
func small(t testing.TB) *node {
	n := newNode(t)
	n.keep = true
	last := &Status{State: int32(fsmpb.TaskFailed)}
	fillStatus(last)
	n.ok(fsmpb.NumberImportDriver, &fsmpb.ImportDriver{
		FrameworkId: "fw", State: string(DriverRetrying), Attempt: 2, TaskId: "imported-retry-2", AgentId: "a", AgentHost: "h", AppId: "fw-imported",
		LaunchedMs: 43, Retries: 3, WaitS: 4, NotBeforeMs: 4300, Last: last, Digest: "d",
		Driver: &fsmpb.SubmitDriver{DriverId: "imported", Name: "n", Cores: 1, MemMib: 1, Supervise: true, Spec: []byte{1}, SubmittedMs: 42},
	})
	n.ok(fsmpb.NumberImportDrivers,
		&fsmpb.ImportDrivers{Drivers: []*fsmpb.ImportDriver{importOf("imported-too", DriverRunning, 0), {FrameworkId: "other"}}})
	n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", "left-out"))
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050", Message: "hello"})
	n.policy(func(p *Policy) { p.MaxRetries, p.BackoffResetMs, p.DedupWindow = 9, 600_000, 8 })
	n.ok(fsmpb.NumberUpsertNode,
		&fsmpb.UpsertNode{Node: &Node{Id: "n1", RaftAddr: "h:1", RestUrl: "r", WebuiUrl: "w", Version: "1", CommandVersion: 1,
			Certificates: []*Certificate{{File: "f", RenewMs: 1, ExpiresMs: 2, Remedy: "r"}}, PluginSha256: []byte{7}, Warnings: []string{"w"}}})
	n.ok(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &Node{Id: "n2"}})
	n.ok(fsmpb.NumberRemoveNode, &fsmpb.RemoveNode{Id: "n2"})
	n.token("kept", RoleSubmit, 1000)
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{Hashes: [][]byte{secretOf("kept"), secretOf("unknown"), nil}})
	n.token("revoked", RoleRead, 0)
	n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "revoked"})
	n.ok(fsmpb.NumberRecordEvent,
		&fsmpb.RecordEvent{Event: &ClusterEvent{What: fsmpb.JournalNodeUnhealthy, Node: "n1", Subject: "s", User: "u", Message: "m"}})
	full := func(c *fsmpb.SubmitDriver) {
		c.MainClass, c.Queue, c.Priority, c.Supervise, c.MaxRetries = "Main", "q", 2.5, true, 7
		c.Spec, c.User, c.SubmittedMs = []byte{0, 1, 2, 255}, "ü", 42
	}
	at := make(map[string]string)
	for _, s := range []string{"queued", "launching", "running", "killing", "retrying", "finished", "failed", "killed", "lost", "error", "rejected", "dropped"} {
		n.now += 7
		change := full
		if s == "failed" || s == "lost" {
			change = nil
		}
		at[s] = n.submit(change)
	}
	n.ok(fsmpb.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: at["rejected"], Reason: "no home"})
	n.kill(at["killed"])
	keyed := n.stamp()
	keyed.Fingerprint, keyed.FormerID = 1, RequestID{1}
	n.stamped(fsmpb.NumberKillDriver, keyed, &fsmpb.KillDriver{DriverId: at["killed"]})
	for s, state := range map[string]TaskState{"running": fsmpb.TaskRunning} {
		n.status(n.launch(at[s]), state, fillStatus)
	}
	for _, c := range []struct {
		name  string
		state TaskState
	}{{"retrying", fsmpb.TaskFailed}, {"finished", fsmpb.TaskFinished}, {"failed", fsmpb.TaskFailed}, {"lost", fsmpb.TaskLost}, {"error",
		fsmpb.TaskError}, {"dropped", fsmpb.TaskDropped}} {
		n.now += 3
		n.status(n.launch(at[c.name]), c.state, fillStatus)
	}
	n.ok(fsmpb.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: []*fsmpb.Launch{{TaskId: n.launch(at["launching"])}}})
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Renew: filesToPB(n.s.View())})
	n.ok(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*Claim{{Queue: "etl", DriverId: at["killing"],
		Rooms: []*fsmpb.Room{{AgentId: "a1", Cores: 1}}}}})
	n.launch(at["killing"])
	n.kill(at["killing"])
	// a second attempt, with a late status of the first one
	for _, state := range []TaskState{fsmpb.TaskStarting, fsmpb.TaskRunning, fsmpb.TaskFailed} {
		n.now += 1001
		if state == fsmpb.TaskStarting {
			n.launch(at["retrying"])
		}
		n.status(at["retrying"]+"-retry-1", state)
	}
	n.status(at["retrying"], fsmpb.TaskKilled)
	n.failure(at["retrying"]+"-retry-1", "java.io.IOException: full")
	smallWebhooks(n)
	smallApps(n)
	n.everyTask()
	smallLimits(n)
	smallSet9(n)
	smallSet10(n)
	smallNamedJob(n)
	smallSchedules(n)
	n.ok(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{Host: "paused", Paused: true, Note: "n", User: "u"})
	n.ok(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Next: &AgentExclusion{
		AgentId: "bad", Host: "h", Team: "queue q", SinceMs: 1, UntilMs: 2, Count: 3, TrialJob: "d", TrialMs: 4,
		Failures: 5, Job: "j", Queue: "q",
	}})
	n.ok(fsmpb.NumberSetOwner, &fsmpb.SetOwner{FrameworkId: n.s.Framework().ID, Generation: 3, Replaces: "A"})
	n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
	return n
}

// smallNamedJob adds a named run with a name and a fingerprint, and the cached refusal of another job.
func smallNamedJob(n *node) {
	n.ok(fsmpb.NumberSubmitDriver, namedJob("load", 1, 1, false))
	n.do(fsmpb.NumberSubmitDriver, namedJob("load", 1, 2, true))
}

// smallSet10 adds a named run with an outcome and a live driver, and an answer.
func smallSet10(n *node) {
	c := namedRun("report", 1)
	c.TimeLimits = &TimeLimits{KeepMs: 1}
	id := n.ok(fsmpb.NumberSubmitDriver, c).DriverId
	n.status(n.launch(id), fsmpb.TaskFailed, fillStatus)
	n.now++
	n.expire(id)
	n.ok(fsmpb.NumberSubmitDriver, namedRun("report", 1))

	n.ok(fsmpb.NumberAddFile, addFile(otherHash, "bob", 1))
	stamp := n.stamp()
	stamp.Answer = &fsmpb.Answer{Id: []byte("id"), Draft: []byte("draft")}
	n.stamped(fsmpb.NumberPruneFiles, stamp, &fsmpb.PruneFiles{User: "bob"})
}

// smallSet9 uses the fields that command set 9 has added to older commands and records.
func smallSet9(n *node) {
	n.quota(&Quota{Queue: "firm", GuaranteedCores: 2, Firm: true})

	n.app("workers", 1)
	options := &fsmpb.AppOptions{MaxBackoffMs: 5000, ReportRunning: true, FirstRelease: 3}
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "workers", Options: options})
	n.ok(fsmpb.NumberLaunchExecutors,
		&fsmpb.LaunchExecutors{AppId: "workers", Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a1", Uploads: true}}})

	n.ok(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
		AppId:     n.tasksApp("servers"),
		Launches:  []*fsmpb.ExecutorLaunch{{Number: 1, AgentId: "a1", Cpus: 1, Gpus: 1, Executor: 1, Ports: []uint32{31000, 31001}}},
		Executors: []*AgentExecutor{{AgentId: "a1", First: 1, Cpus: 1, MemMib: 32}},
	})

	n.hostFor("costly", "fw-"+n.launch(n.submit(nil)), false)
	n.executor("costly", "a1")
	n.now += 1000
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "costly", Force: true})

	n.scheduled("s", schedule.OverlapForbid)
	n.setRule(nightly)
	n.status(n.launch(n.backfill("s", 3).DriverId), fsmpb.TaskFailed)
	n.setRule(weekly)
	n.backfillPeriod(1, 2, 3)
}

// fillStatus sets every field of a status.
func fillStatus(st *Status) {
	st.Message, st.Source, st.HasSource, st.Reason, st.HasReason = "why", 2, true, 1, true
	st.AgentId, st.ExecutorId, st.Timestamp, st.Uuid = "a", "e", 12.5, []byte{1, 2, 3}
	st.HasHealthy, st.Healthy = true, true
}

func TestASnapshotRestoresTheSameState(t *testing.T) {
	n := small(t)
	data := snapshot(t, n.s)
	s := restored(t, data)
	if diff := cmp.Diff(describe(n.s), describe(s)); diff != "" {
		t.Errorf("restored state (-want +got):\n%s", diff)
	}
	if !bytes.Equal(data, snapshot(t, s)) {
		t.Error("the snapshot of a restored state differs")
	}
	if s.Index() != n.index || s.Feed().Next() != n.s.Feed().Next() || s.View().Index() != n.index {
		t.Errorf("index %d, want %d; next change %d", s.Index(), n.index, s.Feed().Next())
	}
	checkInvariants(t, s)
	for name, want := range recordsOf(n.s) {
		if got := recordsOf(s)[name]; got != want || want == 0 {
			t.Errorf("%d %s are restored of %d, want all, and at least one", got, name, want)
		}
	}
	t.Run("of the empty state", func(t *testing.T) {
		if s := restored(t, snapshot(t, New())); describe(s) != describe(New()) {
			t.Errorf("got %s, want the empty state", describe(s))
		}
	})
}

// recordsOf returns the number of records in each tree of a state.
func recordsOf(s *State) map[string]int {
	out := make(map[string]int)
	all := reflect.ValueOf(&s.records).Elem()
	for i := range all.NumField() {
		tree := reflect.NewAt(all.Field(i).Type(), all.Field(i).Addr().UnsafePointer()).Elem().Interface()
		if tree, ok := tree.(interface{ Len() int }); ok { // the others are memos
			out[all.Type().Field(i).Name] = tree.Len()
		}
	}
	return out
}

// oneOfEach returns a node whose snapshot has one record of each kind.
func oneOfEach(t testing.TB) *node {
	n := subscribed(t)
	n.ok(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &Node{Id: "n1"}})
	n.status(n.launch(n.submit(nil)), fsmpb.TaskRunning, fillStatus)
	n.app("app", 1)
	n.executor("app", "a")
	return n
}

func TestADamagedSnapshotIsRefusedAndChangesNothing(t *testing.T) {
	data := snapshot(t, oneOfEach(t).s)
	old := subscribed(t)
	old.submit(nil)
	want, next := snapshot(t, old.s), old.s.Feed().Next()
	refused := func(what string, data []byte) {
		t.Helper()
		if err := old.s.Restore(bytes.NewReader(data)); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("%s: %v, want ErrSnapshot", what, err)
		}
	}
	for i := range data {
		refused(fmt.Sprintf("cut at byte %d", i), data[:i])
	}
	for i := range data {
		bad := bytes.Clone(data)
		bad[i] ^= 1 << (i % 8)
		refused(fmt.Sprintf("bit %d of byte %d turned", i%8, i), bad)
	}
	refused("something behind", append(bytes.Clone(data), 0))
	refused("twice", append(bytes.Clone(data), data...))
	if !bytes.Equal(want, snapshot(t, old.s)) {
		t.Error("the state after the refused snapshots: got a changed one, want it unchanged")
	}
	assert.Equal(t, "the feed's next number after the refused snapshots", old.s.Feed().Next(), next)
}

// forge writes a snapshot with a valid checksum, whatever it contains.
func forge(t *testing.T, h *fsmpb.Header, records ...*fsmpb.Record) []byte {
	t.Helper()
	var b bytes.Buffer
	sum := &checksumWriter{w: &b}
	if _, err := protodelim.MarshalTo(sum, h); err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		if _, err := protodelim.MarshalTo(sum, r); err != nil {
			t.Fatal(err)
		}
	}
	return append(b.Bytes(), byte(sum.crc>>24), byte(sum.crc>>16), byte(sum.crc>>8), byte(sum.crc))
}

func TestASnapshotThatContradictsItselfIsRefused(t *testing.T) {
	header := func(change func(*fsmpb.Header)) *fsmpb.Header {
		h := &fsmpb.Header{Magic: snapshotMagic, Version: 1, NextSeq: 10, NextFinishSeq: 10, NextChange: 1, Policy: DefaultPolicy()}
		if change != nil {
			change(h)
		}
		return h
	}
	drivers := func(n uint64) *fsmpb.Header { return header(func(h *fsmpb.Header) { h.Drivers = n }) }
	driver := func(change func(*fsmpb.Driver)) *fsmpb.Record {
		d := &fsmpb.Driver{Id: "d", Seq: 1, State: "QUEUED"}
		if change != nil {
			change(d)
		}
		return &fsmpb.Record{Kind: &fsmpb.Record_Driver{Driver: d}}
	}
	request := func(id string, seq uint64) *fsmpb.Record {
		return &fsmpb.Record{Kind: &fsmpb.Record_Request{Request: &fsmpb.Request{Id: []byte(id), Seq: seq}}}
	}
	other := func(d *fsmpb.Driver) { d.Id, d.Seq = "e", 2 }
	event := &fsmpb.Record{Kind: &fsmpb.Record_Event{Event: &ClusterEvent{What: fsmpb.JournalLeaderElected}}}
	if err := New().Restore(bytes.NewReader(forge(t, drivers(2), driver(nil), driver(other)))); err != nil {
		t.Fatalf("a consistent snapshot: %v, want no error", err)
	}
	for _, c := range []struct {
		name    string
		header  *fsmpb.Header
		records []*fsmpb.Record
		says    string
	}{
		{"foreign", header(func(h *fsmpb.Header) { h.Magic = "x" }), nil, "not an ha-dispatcher snapshot"},
		{"newer version", header(func(h *fsmpb.Header) { h.Version = 2 }), nil, "upgrade it first"},
		{"no version", header(func(h *fsmpb.Header) { h.Version = 0 }), nil, "counter"},
		{"no counter", header(func(h *fsmpb.Header) { h.NextSeq = 0 }), nil, "counter"},
		{"policy without a window", header(func(h *fsmpb.Header) { h.Policy = &Policy{DedupWindow: -1} }), nil, "window"},
		{"unknown framework state", header(func(h *fsmpb.Header) { h.Framework = &fsmpb.Framework{State: "X"} }), nil, "framework"},
		{"too few records", drivers(2), []*fsmpb.Record{driver(nil)}, "record 1"},
		{"too many records", drivers(1), []*fsmpb.Record{driver(nil), driver(other)}, "trailing"},
		{"counts that overflow", header(func(h *fsmpb.Header) { h.Drivers, h.Nodes = math.MaxUint64, 1 }), nil, "differs from the count"},
		{"endless count", drivers(math.MaxUint64), nil, "record 0"},
		{"long journal", header(func(h *fsmpb.Header) { h.Events = maxJournal + 1 }), slices.Repeat([]*fsmpb.Record{event}, maxJournal+1), "events"},
		{"empty record", drivers(1), []*fsmpb.Record{{}}, "kind"},
		{"same driver twice", drivers(2), []*fsmpb.Record{driver(nil), driver(nil)}, "twice"},
		{"same id twice", drivers(2), []*fsmpb.Record{driver(nil), driver(func(d *fsmpb.Driver) { d.Seq = 2 })}, "twice"},
		{"same place twice", drivers(2), []*fsmpb.Record{driver(nil), driver(func(d *fsmpb.Driver) { d.Id = "e" })}, "differs from the count"},
		{"no id", drivers(1), []*fsmpb.Record{driver(func(d *fsmpb.Driver) { d.Id = "" })}, "ID is invalid"},
		{"a place to come", drivers(1), []*fsmpb.Record{driver(func(d *fsmpb.Driver) { d.Seq = 10 })}, "sequence number"},
		{"unknown state", drivers(1), []*fsmpb.Record{driver(func(d *fsmpb.Driver) { d.State = "X" })}, "unknown state"},
		{"active without attempt", drivers(1), []*fsmpb.Record{driver(func(d *fsmpb.Driver) { d.State = "RUNNING" })}, "attempt"},
		{"finished without place", drivers(1), []*fsmpb.Record{driver(func(d *fsmpb.Driver) { d.State = "LOST" })}, "finished"},
		{"NaN priority", drivers(1), []*fsmpb.Record{driver(func(d *fsmpb.Driver) { d.Priority = math.NaN() })}, "priority"},
		{"same request twice", header(func(h *fsmpb.Header) { h.Requests = 2 }), []*fsmpb.Record{request("sixteen bytes id", 1), request("sixteen bytes id", 2)}, "requests"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := New().Restore(bytes.NewReader(forge(t, c.header, c.records...)))
			if !errors.Is(err, ErrSnapshot) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %v, want it to say %q", err, c.says)
			}
		})
	}
}

func TestTheLargestDriverFitsARecord(t *testing.T) {
	text := strings.Repeat("x", maxText)
	d := &fsmpb.Driver{Id: "d", Seq: 1, State: "QUEUED", Spec: make([]byte, maxCommand), Reason: text}
	for range maxAttempts {
		d.Attempts = append(d.Attempts, &fsmpb.Attempt{TaskId: text[:maxDriverID+20], AgentId: text, Last: &Status{TaskId: text, Message: text, Uuid: make([]byte, 16)}})
	}
	if n := proto.Size(&fsmpb.Record{Kind: &fsmpb.Record_Driver{Driver: d}}); n > maxRecord {
		t.Errorf("the record has %d bytes, want at most %d", n, maxRecord)
	}
}

type failingWriter struct{ left int }

func (w *failingWriter) Write(p []byte) (int, error) {
	if len(p) > w.left {
		n := w.left
		w.left = 0
		return n, io.ErrShortWrite
	}
	w.left -= len(p)
	return len(p), nil
}

func TestAWriterThatFailsFailsTheSnapshot(t *testing.T) {
	n := oneOfEach(t)
	size := len(snapshot(t, n.s))
	for left := range size {
		if got, err := n.s.View().WriteTo(&failingWriter{left}); err == nil || got != int64(left) {
			t.Fatalf("the writer fails after %d of %d bytes: WriteTo = %d, %v; want %d and an error", left, size, got, err, left)
		}
	}
}

func TestASnapshotWithAnImpossibleRecordIsRefused(t *testing.T) {
	task := func(n *node, id string) *Executor {
		e, _ := n.s.Executor("fine", id)
		return e
	}
	for name, damage := range map[string]func(n *node, r *trees){
		"token without a role":        func(_ *node, r *trees) { r.tokens.Set("x", newToken("x", "")) },
		"schedule without times":      func(n *node, _ *trees) { n.schedule("nightly").Cron = "" },
		"quota of nobody":             func(_ *node, r *trees) { r.quotas.Set("x", &Quota{}) },
		"application without an id":   func(n *node, _ *trees) { n.hostedAs("idle").ID = "" },
		"application of the future":   func(n *node, _ *trees) { n.hostedAs("idle").Seq = 1000 },
		"unknown framework state":     func(n *node, _ *trees) { n.hostedAs("idle").Framework.State = "X" },
		"negative limit":              func(n *node, _ *trees) { n.hostedAs("idle").MaxAgentFailures = -1 },
		"hosted without a heartbeat":  func(n *node, _ *trees) { n.hostedAs("hosted").Heard = 0 },
		"unsorted exclusions":         func(n *node, _ *trees) { n.hostedAs("idle").Exclusions = []*Exclusion{{Host: "b"}, {Host: "a"}} },
		"unsorted agents":             func(n *node, _ *trees) { n.hostedAs("idle").Agents = []*Agent{{Id: "b"}, {Id: "a"}} },
		"executor of the future":      func(n *node, _ *trees) { n.hostedAs("idle").AgentExecutors = []*AgentExecutor{{First: 1}} },
		"task of the future":          func(n *node, _ *trees) { task(n, "0").Number = 1000 },
		"task without an application": func(n *node, _ *trees) { task(n, "0").AppID = "x" },
		"task without an executor":    func(n *node, _ *trees) { task(n, "0").AgentID = "x" },
		"endless CPUs":                func(n *node, _ *trees) { task(n, "0").CPUs = math.Inf(1) },
		"end without a position":      func(n *node, _ *trees) { task(n, "9").EndSeq = 0 },
		"two ends at one position":    func(n *node, _ *trees) { n.driver("driver-0008").FinishSeq = 1 },
		"two requests at one position": func(_ *node, r *trees) {
			seq, _, _ := r.reqOrder.Min()
			r.reqOrder.Set(0, &request{seq: seq})
		},
		"node twice":        func(_ *node, r *trees) { repeatFirst(r.nodes) },
		"token twice":       func(_ *node, r *trees) { repeatFirst(r.tokens) },
		"schedule twice":    func(_ *node, r *trees) { repeatFirst(r.schedules) },
		"quota twice":       func(_ *node, r *trees) { repeatFirst(r.quotas) },
		"application twice": func(_ *node, r *trees) { repeatFirst(r.apps) },
		"executor twice":    func(_ *node, r *trees) { repeatFirst(r.executors) },
	} {
		n := small(t)
		damage(n, &n.s.records)
		if err := New().Restore(bytes.NewReader(snapshot(t, n.s))); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: got %v, want ErrSnapshot", name, err)
		}
	}
}

func repeatFirst[V any](m orderedMap[string, V]) {
	key, first, _ := m.Min()
	m.Set(key+" again", first)
}

func TestASnapshotWithoutTheFirstRunOfAScheduleIsRefused(t *testing.T) {
	h := &fsmpb.Header{Magic: snapshotMagic, Version: 1, NextSeq: 2, NextFinishSeq: 1, NextChange: 1, Drivers: 1}
	run := &fsmpb.Record{Kind: &fsmpb.Record_Driver{Driver: &fsmpb.Driver{Id: "d", Seq: 1, State: "QUEUED", Schedule: "s"}}, SameSpec: true}
	if err := New().Restore(bytes.NewReader(forge(t, h, run))); !errors.Is(err, ErrSnapshot) {
		t.Errorf("got %v, want ErrSnapshot", err)
	}
}

func TestAnInconsistentApplicationIsNotRestored(t *testing.T) {
	n := subscribed(t)
	n.task(n.tasksApp("tasks"), "a1", 0)
	tasks, _ := n.s.App("tasks")
	executor := tasks.AgentExecutors[0]
	for name, spoil := range map[string]func(*App){
		"no sequence number":   func(a *App) { a.Seq = 0 },
		"time of an exclusion": func(a *App) { a.ExcludeMs = -1 },
		"backoff":              func(a *App) { a.Options = &fsmpb.AppOptions{MaxBackoffMs: -1} },
		"failover timeout":     func(a *App) { a.FailoverTimeoutMs = -1 },
		"time of a heartbeat":  func(a *App) { a.HeardMs = -1 },
		"an exclusion twice":   func(a *App) { a.Exclusions = []*Exclusion{{AgentId: "a"}, {AgentId: "a"}} },
		"an agent twice":       func(a *App) { a.Agents = []*Agent{{Id: "a"}, {Id: "a"}} },
		"an executor twice":    func(a *App) { a.AgentExecutors = append(a.AgentExecutors[:1:1], executor) },
	} {
		a := *tasks
		assert.Equal(t, "the fault of the original", validateAppRecord(&a, &n.s.scalars), "")
		spoil(&a)
		assert.Equal(t, name+": refused", validateAppRecord(&a, &n.s.scalars) != "", true)
	}
}

func TestARecordBeyondTheCountersIsNotRestored(t *testing.T) {
	n := subscribed(t)
	d := n.driver(n.in(DriverFinished, false))
	unnumbered, ahead := *d, *d
	unnumbered.Seq, ahead.FinishSeq = 0, d.FinishSeq+1
	assert.Contains(t, validateDriverRecord(&unnumbered, &n.s.scalars), "sequence number")
	assert.Contains(t, validateDriverRecord(&ahead, &n.s.scalars), "among the finished")
	app := n.tasksApp("tasks")
	live, ended := n.task(app, "a1", 0), n.task(app, "a1", 1)
	n.execStatus(app, ended, fsmpb.TaskFinished)
	late, stray := *n.wantExecutor(app, ended, ExecutorFinished), *n.wantExecutor(app, live, ExecutorLaunching)
	late.EndSeq++
	stray.First++
	assert.Contains(t, n.s.records.validateExecutorRecord(&late), "among the ended")
	assert.Contains(t, n.s.records.validateExecutorRecord(&stray), "runs on is missing")
}

func TestMemosAreRefusedIfDamagedAndSkippedIfOfALaterRelease(t *testing.T) {
	s, batch := New(), &fsmpb.Memos{Memos: []*fsmpb.Memo{{Key: []byte("k"), Value: []byte{0xff}}}}
	assert.Contains(t, s.records.restoreMemos(batch), "cannot be decoded")
	batch.Table = uint32(memoTables)
	assert.Equal(t, "the fault of an unknown table", s.records.restoreMemos(batch), "")
}
