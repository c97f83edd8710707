package fsm

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestARepeatedRequestGetsTheFirstOutcome(t *testing.T) {
	for _, c := range []struct {
		name   string
		number Number
		body   proto.Message
		want   Code
	}{
		{"submission", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-"}, CodeOK},
		{"refused submission", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "a b"}, CodeMalformed},
		{"kill of a queued driver", fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "driver-0001"}, CodeKilledQueued},
		{"kill of an executor", fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: "app", TaskIds: []string{"0"}}, CodeOK},
		{"kill of nobody", fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "nobody"}, CodeNotFound},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := subscribed(t)
			n.submit(nil)
			n.app("app", 1)
			n.executor("app", "agent")
			s := n.stamp()
			first := n.stamped(c.number, s, c.body)
			wantCode(t, first.Code, c.want)
			n.s = restored(t, snapshot(t, n.s)) // remembered requests are part of the state
			for range 3 {
				n.now += 1000
				s.TimeMs = n.now
				n.wantUnchanged(func() {
					again := n.stamped(c.number, s, c.body)
					if !again.RepeatedRequest || first.RepeatedRequest || again.Code != first.Code ||
						again.DriverId != first.DriverId || again.Message != first.Message {
						t.Errorf("first result {%v}, second {%v}; want the same, with RepeatedRequest only in the second", first, again)
					}
				})
			}
		})
	}
}

func TestARequestIDCannotBeReusedForAnotherRequest(t *testing.T) {
	n := subscribed(t)
	s := n.stamp()
	s.Fingerprint = 7
	submit, kill := &fsmpb.SubmitDriver{IdPrefix: "d-"}, &fsmpb.KillDriver{DriverId: "d-0001"}
	wantCode(t, n.stamped(fsmpb.NumberSubmitDriver, s, submit).Code, CodeOK)
	n.wantUnchanged(func() {
		wantCode(t, n.stamped(fsmpb.NumberKillDriver, s, kill).Code, CodeRequestMismatch)
		wantCode(t, n.stamped(fsmpb.NumberLaunchDrivers, s, &fsmpb.LaunchDrivers{}).Code, CodeRequestMismatch)
		s.Fingerprint = 8
		wantCode(t, n.stamped(fsmpb.NumberSubmitDriver, s, submit).Code, CodeRequestMismatch)
		s.Fingerprint = 0 // unchecked
		if r := n.stamped(fsmpb.NumberSubmitDriver, s, submit); !r.RepeatedRequest || r.DriverId != "d-0001" {
			t.Errorf("got %v, want a repeated request for d-0001", r)
		}
	})
}

func TestATemporarilyRefusedRequestCanBeRetried(t *testing.T) {
	n := newNode(t)
	s := Stamp{RequestID: RequestID{1}, TimeMs: startMs, Fingerprint: 1}
	submit := &fsmpb.SubmitDriver{IdPrefix: "d-"}
	wantCode(t, n.stamped(fsmpb.NumberSubmitDriver, s, submit).Code, CodeNotReady)
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
	n.policy(func(p *Policy) { p.MaxDrivers = 0 })
	wantCode(t, n.stamped(fsmpb.NumberSubmitDriver, s, submit).Code, CodeQueueFull)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	if r := n.stamped(fsmpb.NumberSubmitDriver, s, submit); Code(r.Code) != CodeOK || r.RepeatedRequest {
		t.Fatalf("got %v, want CodeOK for a new request", r)
	}
	if r := n.stamped(fsmpb.NumberSubmitDriver, s, submit); Code(r.Code) != CodeOK || !r.RepeatedRequest { // although the queue is full
		t.Errorf("got %v, want CodeOK for a repeated request", r)
	}
}

func TestOnlyAnApplicationThatIsNewWorkMayGrowTheState(t *testing.T) {
	n := subscribed(t)
	driver := n.submit(nil)
	n.status(n.launch(driver), fsmpb.TaskRunning)
	ofDriver := hostedApp("")
	ofDriver.App.FrameworkId = n.driver(driver).Current().FrameworkID
	n.host("hosted")
	n.app("library", 1)
	for name, c := range map[string]struct {
		number Number
		body   proto.Message
		want   bool
	}{
		"in client mode":               {fsmpb.NumberHostApp, hostedApp(""), true},
		"with a new id":                {fsmpb.NumberHostApp, hostedApp("new"), true},
		"of a running driver":          {fsmpb.NumberHostApp, ofDriver, false},
		"whose driver registers again": {fsmpb.NumberHostApp, hostedApp("hosted"), false},
		"of a new backend":             {fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "new"}, true},
		"of a backend that restarts":   {fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "library"}, false},
	} {
		assert.Equal(t, "MayGrow of an application "+name, n.s.MayGrow(assert.Must(Encode(c.number, n.stamp(), c.body))), c.want)
	}
}

func TestOnlyClientRequestsEnterTheDeduplicationWindow(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil) // the driver remembers it
	n.launch(id)
	n.status(id, fsmpb.TaskFinished)
	n.do(fsmpb.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: id})
	n.do(fsmpb.NumberRemoveNode, &fsmpb.RemoveNode{Id: "n"})
	n.policy(func(p *Policy) { p.MaxDrivers = 9 })
	n.kill(strings.Repeat("x", maxText+1)) // would take much space
	n.kill("nobody")
	if got := len(n.s.requests); got != 1 {
		t.Errorf("%d requests are remembered, want 1", got)
	}
}

func TestTheWindowForgetsTheOldestRequests(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.DedupWindow = 5 })
	var stamps []Stamp
	for range 8 {
		stamps = append(stamps, n.stamp())
		n.kill("nobody")
	}
	known := func() (list []bool) {
		for _, s := range stamps {
			_, found := n.s.requests[s.RequestID]
			list = append(list, found)
		}
		return list
	}
	if got := fmt.Sprint(known()); got != "[false false false true true true true true]" {
		t.Errorf("window of 5: %s, want [false false false true true true true true]", got)
	}
	n.policy(func(p *Policy) { p.DedupWindow = 2 }) // takes effect at once, not with the next request
	if got := fmt.Sprint(known()); got != "[false false false false false false true true]" {
		t.Errorf("window of 2: %s, want [false false false false false false true true]", got)
	}
	checkInvariants(t, n.s)
}

// overflowWindow makes n forget all but the latest of the requests without a key.
func (n *node) overflowWindow() {
	for range 2 * n.s.Policy().DedupWindow {
		n.kill("nobody")
		n.submit(nil)
	}
}

// deduplicates repeats a request, and returns whether the driver or application is that of the
// first time.
func (n *node) deduplicates(number Number, s Stamp, body proto.Message, first *fsmpb.Result) bool {
	n.t.Helper()
	checkInvariants(n.t, n.s)
	n.s = restored(n.t, snapshot(n.t, n.s))
	r := n.stamped(number, s, body)
	return r.RepeatedRequest && r.DriverId == first.DriverId && r.AppId == first.AppId && r.Code == first.Code && r.Message == first.Message
}

func TestARequestIsRememberedWhileItsDriverOrApplicationExists(t *testing.T) {
	submit := &fsmpb.SubmitDriver{IdPrefix: "d-"}
	for day, set := range map[string]uint32{"same": CommandVersion, "next": CommandVersion, "of an upgrade": commandset.OriginsSince - 1} {
		t.Run(day, func(t *testing.T) {
			n := subscribed(t)
			n.set = set
			n.policy(func(p *Policy) { p.DedupWindow, p.RetainedDrivers, p.MaxDrivers = 6, 3, 1000 })
			s := n.stamp()
			s.Fingerprint = 7
			first := n.stamped(fsmpb.NumberSubmitDriver, s, submit)
			ofApp := n.stamp()
			ofApp.Fingerprint = 8
			app := n.stamped(fsmpb.NumberHostApp, ofApp, hostedApp(""))
			n.set = CommandVersion
			n.overflowWindow()
			if !n.deduplicates(fsmpb.NumberSubmitDriver, s, submit, first) {
				t.Fatal("the repeated submission started another driver")
			}
			if !n.deduplicates(fsmpb.NumberHostApp, ofApp, hostedApp(""), app) {
				t.Fatal("the repeated registration started another application")
			}
			n.status(n.launch(first.DriverId), fsmpb.TaskFinished)
			n.finish(10)
			if _, found := n.s.Driver(first.DriverId); found {
				t.Fatal("the driver is still known, want it evicted")
			}
			n.overflowWindow()
			if !n.deduplicates(fsmpb.NumberSubmitDriver, s, submit, first) {
				t.Fatal("the repeated submission started a driver that had finished")
			}
			withKeys := func(count int) {
				for i := range count {
					k := n.stamp()
					k.Fingerprint = uint64(i + 1)
					n.stamped(fsmpb.NumberKillDriver, k, &fsmpb.KillDriver{DriverId: "nobody"})
				}
			}
			withKeys(2 * 6)
			if !n.deduplicates(fsmpb.NumberSubmitDriver, s, submit, first) {
				t.Fatal("the repeated submission started a driver that had finished on the same day")
			}
			if day == "next" {
				n.now += dayMs
				withKeys(1)
			} else {
				withKeys(2 * 6)
			}
			if n.deduplicates(fsmpb.NumberSubmitDriver, s, submit, first) {
				t.Error("the request is still remembered, want it evicted from the window")
			}
		})
	}
}

func TestAKillWithAKeyIsRememberedApartFromOtherRequests(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.DedupWindow, p.MaxDrivers = 5, 1000 })
	kill := &fsmpb.KillDriver{DriverId: n.submit(nil)}
	s := n.stamp()
	s.Fingerprint = 1
	first := n.stamped(fsmpb.NumberKillDriver, s, kill)
	n.overflowWindow()
	if !n.deduplicates(fsmpb.NumberKillDriver, s, kill, first) {
		t.Errorf("the repeated kill has another outcome, want {%v}", first)
	}
}

// Releases before command set 4 didn't distinguish the keys of different users.
func TestARequestIsFoundUnderItsFormerID(t *testing.T) {
	submit := &fsmpb.SubmitDriver{IdPrefix: "d-"}
	for _, busy := range []bool{false, true} {
		n := subscribed(t)
		n.set = 3
		n.policy(func(p *Policy) { p.DedupWindow, p.MaxDrivers = 5, 1000 })
		s := Stamp{RequestID: RequestID{1}, TimeMs: startMs, Fingerprint: 7}
		first := n.stamped(fsmpb.NumberSubmitDriver, s, submit)
		n.set = CommandVersion
		if busy {
			n.overflowWindow()
		}
		own := Stamp{RequestID: RequestID{2}, FormerID: RequestID{1}, TimeMs: startMs, Fingerprint: 7}
		if !n.deduplicates(fsmpb.NumberSubmitDriver, own, submit, first) {
			t.Error("the repeated submission started another driver")
		}
		own.Fingerprint = 8
		if r := n.stamped(fsmpb.NumberSubmitDriver, own, submit); Code(r.Code) != CodeOK || r.RepeatedRequest {
			t.Errorf("another request with the same key: %v, want CodeOK for a new request", r)
		}
		anonymous := Stamp{RequestID: RequestID{3}, TimeMs: startMs, Fingerprint: 7}
		n.stamped(fsmpb.NumberSubmitDriver, anonymous, submit)
		own = Stamp{RequestID: RequestID{4}, FormerID: RequestID{3}, TimeMs: startMs, Fingerprint: 7}
		if r := n.stamped(fsmpb.NumberSubmitDriver, own, submit); Code(r.Code) != CodeOK || r.RepeatedRequest {
			t.Errorf("the key of an anonymous request in the current command set: %v, want CodeOK for a new request", r)
		}
	}
}

// checkRequests checks that every request is remembered in one place, and not for ever.
func checkRequests(t fataler, s *State, v *View) {
	t.Helper()
	known := 0
	limit := int(v.Policy().DedupWindow)
	for _, window := range v.records.windows() {
		known += window.Len()
		if window.Len() > limit {
			t.Fatalf("a window has %d requests, want at most %d", window.Len(), limit)
		}
		limit *= recentKeyedFactor // of the second one, those with a key
	}
	if known != len(s.requests) {
		t.Fatalf("%d requests in the windows, %d by id; want equal numbers", known, len(s.requests))
	}
	origins := 0
	count := func(o Origin, seq uint64) {
		if o == (Origin{}) {
			return
		}
		origins++
		if at, found := s.origins[o.RequestID]; !found || at != seq || s.requests[o.RequestID] != nil {
			t.Fatalf("origin %x is indexed as %d (found: %t) with the request %v, want %d and no request",
				o.RequestID, at, found, s.requests[o.RequestID], seq)
		}
	}
	v.After(0, func(d *Driver) bool { count(d.Origin, d.Seq); return true })
	v.Apps(func(a *App) bool { count(a.Origin, originOfApp); return true })
	if origins != len(s.origins) {
		t.Fatalf("%d records with an origin, %d by id; want equal numbers", origins, len(s.origins))
	}
}

func TestTheRequestOfAForgottenApplicationDoesNotRegisterItAgain(t *testing.T) {
	n := subscribed(t)
	stamp := n.stamp()
	first := n.stamped(fsmpb.NumberHostApp, stamp, hostedApp(""))
	id := first.AppId
	for range retainedApps {
		n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id})
		id = n.ok(fsmpb.NumberHostApp, hostedApp("")).AppId
	}
	_, kept := n.s.App(first.AppId)
	assert.Equal(t, "the application is kept", kept, false)
	assert.Equal(t, "the request is recognized", n.deduplicates(fsmpb.NumberHostApp, stamp, hostedApp(""), first), true)
}

func TestEveryCommandThatBringsNewWorkMayGrowTheState(t *testing.T) {
	n := subscribed(t)
	for _, number := range []Number{
		fsmpb.NumberSubmitDriver, fsmpb.NumberImportDriver, fsmpb.NumberImportDrivers, fsmpb.NumberSetSchedule, fsmpb.NumberRunSchedule,
		fsmpb.NumberAddFile,
	} {
		assert.Equal(t, "MayGrow of "+CommandName(number), n.s.MayGrow(assert.Must(Encode(number, n.stamp(), nil))), true)
	}
}
