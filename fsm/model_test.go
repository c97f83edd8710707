package fsm

import (
	"bytes"
	"fmt"
	"math"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// checkInvariants checks everything that must hold in any state.
func checkInvariants(t fataler, s *State) {
	t.Helper()
	v := s.View()
	c := v.Counts()
	if n := c.Waiting + c.Active + c.Retrying + c.Finished; n != v.Len() || v.records.bySeq.Len() != n {
		t.Fatalf("%d drivers, %d in order, %d in the indexes %+v; want equal numbers", v.Len(), v.records.bySeq.Len(), n, c)
	}
	checkUsage(t, v)
	checkGroups(t, v)
	checkJobs(t, v)
	checkBacklog(t, s)
	checkHistory(t, s)
	checkOutcomes(t, v)
	checkFirm(t, s.View())
	placed := 0
	in := func(state func(DriverState) bool) func(*Driver) bool {
		return func(d *Driver) bool {
			placed++
			known, _ := v.Driver(d.ID)
			if known != d {
				t.Fatalf("driver %s in an index: got the record %+v, want the current one, %+v", d.ID, d, known)
			}
			if !state(d.State) {
				t.Fatalf("driver %s: got the state %s, want one that belongs in its index", d.ID, d.State)
			}
			return true
		}
	}
	v.Waiting(in(func(s DriverState) bool { return s == DriverQueued }))
	v.Retrying(in(func(s DriverState) bool { return s == DriverRetrying }))
	v.Active(in(DriverState.Active))
	v.Finished(in(DriverState.Terminal))
	v.After(0, in(func(DriverState) bool { return true }))
	if placed != 2*v.Len() {
		t.Fatalf("the indexes have %d entries, want two for each of %d drivers", placed, v.Len())
	}
	var before *Driver
	v.Waiting(func(d *Driver) bool {
		if before != nil && !(before.Priority > d.Priority || before.Priority == d.Priority && before.Seq < d.Seq) {
			t.Fatalf("queue: %s (%v, %d) ahead of %s (%v, %d); want higher priority first, then lower Seq",
				before.ID, before.Priority, before.Seq, d.ID, d.Priority, d.Seq)
		}
		before = d
		return true
	})
	v.After(0, func(d *Driver) bool {
		checkAttempts(t, d)
		return true
	})
	checkRequests(t, s, v)
	checkExecutors(t, v)
	checkSchedules(t, v)
	deadlines := 0
	v.After(0, func(d *Driver) bool {
		if d.Deadline() != 0 {
			deadlines++
		}
		return true
	})
	if v.records.deadlines.Len() != deadlines {
		t.Fatalf("the index has %d deadlines, want %d", v.records.deadlines.Len(), deadlines)
	}
	if v.Retained() > max(int(v.Policy().RetainedDrivers), 1) {
		t.Fatalf("%d finished drivers are kept, want at most %d", v.Retained(), max(v.Policy().RetainedDrivers, 1))
	}
}

func checkAttempts(t fataler, d *Driver) {
	t.Helper()
	if int(d.NextAttempt) != len(d.Attempts)+int(d.AttemptsForgotten) || len(d.Attempts) > maxAttempts {
		t.Fatalf("driver %s: %d attempts, %d forgotten, next is %d; want the next to be their sum, and at most %d kept",
			d.ID, len(d.Attempts), d.AttemptsForgotten, d.NextAttempt, maxAttempts)
	}
	for i, a := range d.Attempts {
		want := uint32(i)
		if i > 0 {
			want += d.AttemptsForgotten
		}
		if a.Number != want || a.TaskID != TaskID(d.ID, want) || DriverOfTask(a.TaskID) != d.ID {
			t.Fatalf("driver %s: attempt %d has number %d, task %s; want %d and %s", d.ID, want, a.Number, a.TaskID, want, TaskID(d.ID, want))
		}
		if i < len(d.Attempts)-1 && a.EndedMs == 0 {
			t.Fatalf("driver %s: attempt %d was followed by another before it ended", d.ID, a.Number)
		}
	}
	if d.State.Active() && (d.Current() == nil || d.Current().Dropped) {
		t.Fatalf("driver %s is %s without a current attempt", d.ID, d.State)
	}
	if d.State.Terminal() != (d.FinishedMs != 0) || d.State.Terminal() != (d.FinishSeq != 0) {
		t.Fatalf("driver %s is %s, finished at %d as %d; want FinishedMs and FinishSeq exactly in terminal states",
			d.ID, d.State, d.FinishedMs, d.FinishSeq)
	}
}

// history follows the changes of a state from entry to entry.
type history struct {
	t       fataler
	next    map[[2]string]string
	number  uint64                 // of the next change
	states  map[uint64]DriverState // by Seq
	tasks   map[string]uint64      // task id → Seq of its driver
	drivers map[string]uint64      // driver id → Seq
}

func newHistory(t fataler) *history {
	_, _, next := goldenTable(driverTable)
	return &history{t: t, next: next, number: 1, states: map[uint64]DriverState{}, tasks: map[string]uint64{}, drivers: map[string]uint64{}}
}

// follow checks and returns the changes of the latest entry.
func (h *history) follow(s *State) []Change {
	changes, lost, _ := s.Feed().Since(h.number, 0)
	if lost {
		h.t.Fatalf("feed lost change %d", h.number)
	}
	for _, c := range changes {
		if c.Number != h.number || c.Index != s.Index() {
			h.t.Fatalf("change %d of entry %d, want %d of %d", c.Number, c.Index, h.number, s.Index())
		}
		h.number++
		if c.Kind == ChangeDriver {
			h.driver(c)
		}
	}
	if s.View().NextChange() != h.number || s.Feed().Next() != h.number {
		h.t.Fatalf("next change is %d in the view, %d in the feed, %d by count; want equal numbers",
			s.View().NextChange(), s.Feed().Next(), h.number)
	}
	return changes
}

func (h *history) driver(c Change) {
	d := c.Driver
	if was := h.states[d.Seq]; string(was) != c.From || d.ID != c.ID || string(d.State) != c.To {
		h.t.Fatalf("the change says %s: %s → %s, want %s: %s → %s", c.ID, c.From, c.To, d.ID, was, d.State)
	}
	h.states[d.Seq] = d.State
	if c.Event == "submit" || c.Event == EventImport {
		if _, again := h.drivers[d.ID]; again {
			h.t.Fatalf("driver id %s is given twice", d.ID)
		}
		h.drivers[d.ID] = d.Seq
		return
	}
	if (c.Event == EventExplained || c.Event == EventRelease) && c.From == c.To {
		return
	}
	if h.next[[2]string{c.From, c.Event}] != c.To {
		h.t.Fatalf("driver %s: %s in %s led to %s, want %q", d.ID, c.Event, c.From, c.To, h.next[[2]string{c.From, c.Event}])
	}
	if c.Event == EventLaunch {
		if _, again := h.tasks[c.TaskID]; again {
			h.t.Fatalf("task id %s is used twice", c.TaskID)
		}
		h.tasks[c.TaskID] = d.Seq
	}
}

// entries draws log entries that suit the current state, and garbage.
type entries struct {
	now     int64
	count   uint64
	upgrade uint64 // the number of entries of command set 6
	linger  uint64 // the number of entries of each later set before the latest
}

func (e *entries) set() uint32 {
	if e.count <= e.upgrade {
		return 6
	}
	if e.linger == 0 {
		return CommandVersion
	}
	return uint32(min(7+(e.count-e.upgrade-1)/e.linger, CommandVersion))
}

// stamp lets time pass, and returns the stamp of the next entry.
func (e *entries) stamp(pick func(string, int) int) Stamp {
	e.now += int64(pick("pass", 7_000) - 2_000)
	e.count++
	st := Stamp{TimeMs: e.now, Fingerprint: uint64(pick("fingerprint", 3)), FormerID: RequestID{byte(pick("former", 12))}}
	if pick("repeat", 5) == 0 {
		st.RequestID[0] = byte(pick("request", 12)) // 0 is not a valid id
	} else {
		st.RequestID = RequestID{1: 1, 14: byte(e.count >> 8), 15: byte(e.count)}
	}
	return st
}

func (e *entries) encode(t fataler, number Number, st Stamp, body proto.Message) []byte {
	data, err := Encode(number, st, body)
	if err != nil {
		t.Fatalf("encode a command: %v", err)
	}
	return StampClock(data, e.now, e.set())
}

func (e *entries) draw(t *rapid.T, s *State) []byte {
	pick := func(label string, n int) int { return rapid.IntRange(0, n-1).Draw(t, label) }
	st := e.stamp(pick)
	number, body := e.body(s, pick)
	if number == 0 {
		return rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "garbage")
	}
	data := e.encode(t, number, st, body)
	if pick("damage", 20) == 0 && len(data) > 0 {
		data[pick("at", len(data))] ^= byte(1 + pick("bits", 255))
	}
	return data
}

func (e *entries) body(s *State, pick func(string, int) int) (Number, proto.Message) {
	d := e.driver(s, pick)
	switch pick("command", 20) {
	case 0, 1, 2:
		c := &fsmpb.SubmitDriver{
			IdPrefix: "d-", Supervise: pick("supervise", 2) == 0, MaxRetries: int32(pick("retries", 4)),
			Priority: []float64{0, 1, -1, 0.5, math.NaN(), math.Inf(1), math.Copysign(0, -1)}[pick("priority", 7)],
			User:     []string{"", "ann", "bob"}[pick("user", 3)], Cores: float64(pick("cores", 3)) / 10,
		}
		c.Name, c.Replace = []string{"x", "y", ""}[pick("name", 3)], pick("replace", 3) == 0
		if pick("migrated", 8) == 0 {
			c.DriverId = []string{"m-1", "m-2", "m-retry-1", " ", "m/3"}[pick("id", 5)]
			c.DriverId += fmt.Sprintf("-%dx", e.count)
		}
		return fsmpb.NumberSubmitDriver, c
	case 3:
		return fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: d.ID, Reason: "asked"}
	case 4, 5, 6, 7:
		n := d.NextAttempt + uint32(pick("wrong attempt", 8)/7)
		return fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
			DriverId: d.ID, Attempt: n, TaskId: TaskID(d.ID, n), AgentId: "a",
		}}}
	case 8, 9, 10, 11, 12:
		st := &Status{TaskId: TaskID(d.ID, d.NextAttempt-uint32(1+pick("back", 10)/8)), State: int32(pick("state", 15))}
		st.HasReason, st.Reason = true, int32([]int{0, reasonReconciliation, reasonInvalidOffers}[pick("reason", 3)])
		st.Uuid = []byte{byte(pick("uuid", 5))}
		return fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*Status{st}}
	case 13:
		return e.rare(s, d, pick)
	case 14:
		return Number(pick("unknown number", 200)), &fsmpb.KillDriver{DriverId: d.ID}
	case 15, 16, 17, 18:
		return e.app(s, pick)
	}
	return 0, nil
}

func (e *entries) rare(s *State, d *Driver, pick func(string, int) int) (Number, proto.Message) {
	switch pick("rare", 11) {
	case 9, 10:
		q := &Quota{User: []string{"ann", AnyUser}[pick("user", 2)], Running: uint32(pick("running", 3)), TotalCores: float64(pick("total", 5))}
		return fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q, Keep: &fsmpb.QuotaFields{Running: pick("keep", 2) == 0}}
	case 8:
		return fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &ClusterEvent{What: []string{"", "a", "b"}[pick("what", 3)],
			Node: []string{"", "n1"}[pick("node", 2)]}}
	case 0, 1:
		return fsmpb.NumberSetPolicy, &Policy{
			MaxDrivers: int32(pick("max", 30)), RetainedDrivers: int32(pick("retained", 15)), MaxRetries: int32(pick("retries", 4)),
			RetryWaitMaxS: 60, DedupWindow: int32(pick("window", 40)), WaitForUnreachable: pick("wait", 2) == 0,
			BackoffResetMs: int64(pick("reset", 2)) * 4000, MaxDriversCountsLaunched: pick("launched", 2) == 0,
		}
	case 2, 3:
		events := []string{FrameworkSubscribe, FrameworkSubscribe, FrameworkDisconnect, FrameworkRemove, FrameworkTearDown, FrameworkReset}
		id := s.Framework().ID
		if id == "" || pick("foreign", 6) == 0 {
			id = []string{"fw-a", "fw-b"}[pick("id", 2)]
		}
		return fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: events[pick("event", 6)], FrameworkId: id, Master: "m"}
	case 4:
		return fsmpb.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: d.ID, Reason: "impossible"}
	case 7:
		return fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: TaskID(d.ID, uint32(pick("attempt", 4))), Failure: &Failure{Reason: "why"}}
	case 5:
		id, n := []string{"i-1", "i-2", d.ID}[pick("import", 3)], uint32(pick("attempt", 4))
		return fsmpb.NumberImportDriver, &fsmpb.ImportDriver{
			FrameworkId: []string{"fw-a", "fw-b"}[pick("id", 2)], Attempt: n, TaskId: TaskID(id, n), Retries: int32(n),
			State:  []string{"QUEUED", "RUNNING", "RETRYING", "FINISHED"}[pick("state", 4)],
			Driver: &fsmpb.SubmitDriver{DriverId: id, Supervise: pick("supervise", 2) == 0},
		}
	}
	id := []string{"", "n1", "n2"}[pick("node", 3)]
	if pick("remove", 2) == 0 {
		return fsmpb.NumberRemoveNode, &fsmpb.RemoveNode{Id: id}
	}
	return fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &Node{Id: id, Version: "1"}}
}

func (e *entries) driver(s *State, pick func(string, int) int) *Driver {
	v := s.View()
	skip := pick("driver", v.Len()+1)
	chosen := &Driver{ID: "nobody"}
	v.Before(0, func(d *Driver) bool {
		chosen = d
		skip--
		return skip > 0
	})
	return chosen
}

// The same log always leads to the same bytes: applied from the start, from a
// snapshot, or while others read. Every step keeps the invariants.
func TestEveryNodeReachesTheSameStateForAnyLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		first, read := New(), New()
		var late *State
		h := newHistory(t)
		e := &entries{now: startMs, upgrade: rapid.Uint64Range(0, 100).Draw(t, "upgrade after")}
		e.linger = rapid.Uint64Range(0, 100).Draw(t, "upgrade again after")
		stop := watch(read)
		defer stop()
		steps := rapid.IntRange(1, 250).Draw(t, "steps")
		turn := rapid.IntRange(0, steps-1).Draw(t, "snapshot after")
		for i := range steps {
			data := e.draw(t, first)
			if i == 0 {
				data, _ = Encode(fsmpb.NumberFrameworkEvent, Stamp{RequestID: RequestID{9}, TimeMs: e.now},
					&fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw-a"})
			}
			index := uint64(i + 1)
			out := applyAndCheckEvents(t, first, index, data)
			if !bytes.Equal(out, read.Apply(index, data)) || late != nil && !bytes.Equal(out, late.Apply(index, data)) {
				t.Fatalf("entry %d has another result in a state that is read or restored, want %x everywhere", index, out)
			}
			h.follow(first)
			checkInvariants(t, first)
			if i == turn {
				late = New()
				if err := late.Restore(bytes.NewReader(snapshotBytes(first))); err != nil {
					t.Fatalf("restore a snapshot: %v", err)
				}
			}
		}
		want := snapshotBytes(first)
		if !bytes.Equal(want, snapshotBytes(read)) {
			t.Fatalf("a state that was read differs")
		}
		if !bytes.Equal(want, snapshotBytes(late)) {
			t.Fatalf("a restored state differs")
		}
		checkInvariants(t, late)
	})
}

func snapshotBytes(s *State) []byte {
	var b bytes.Buffer
	if _, err := s.View().WriteTo(&b); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// watch reads s in every possible way until stop is called.
func watch(s *State) (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		for {
			_, _, wake := s.Feed().Since(s.Feed().Next(), 0)
			snapshotBytes(s)
			s.Counts()
			s.Driver("d-0001")
			select {
			case <-done:
				return
			case <-wake:
			}
		}
	})
	return func() { close(done); wg.Wait() }
}
