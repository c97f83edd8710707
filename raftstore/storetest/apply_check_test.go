package storetest_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type hall struct {
	Seats  map[int]*seat
	Sold   []int
	At     time.Time
	Number int64
	Noisy  noisy
	Timers raftstore.Timers[order]
	Cache  map[int]bool `json:"-"`
}

type seat struct{ Owner string }

// noisy stores nothing of its content.
type noisy struct{ Calls int64 }

func (noisy) MarshalJSON() ([]byte, error) { return json.Marshal(0) }
func (*noisy) UnmarshalJSON([]byte) error  { return nil }

type order struct {
	raftstore.Timed
	Op string
}

// theater is a test of a program that makes mistakes on request. It records the first failure.
type theater struct {
	*testing.T
	c       *storetest.Cluster[*raftstore.Replicated[hall, order, []int]]
	calls   atomic.Int64
	failure atomic.Pointer[string]
}

func (t *theater) Error(args ...any) { t.failure.CompareAndSwap(nil, new(fmt.Sprint(args...))) }
func (t *theater) Fatal(args ...any) { t.Error(args...) }

func (t *theater) apply(h *hall, o order) ([]int, error) {
	h.Noisy.Calls = t.calls.Add(1)
	switch o.Op {
	case "open":
		h.Seats, h.Cache = map[int]*seat{}, map[int]bool{0: true}
		for i := range 50 {
			h.Seats[i] = &seat{}
		}
	case "list":
		return slices.Collect(maps.Keys(h.Seats)), nil
	case "sell":
		h.Sold = slices.Collect(maps.Keys(h.Seats))
	case "now":
		h.At = time.Now()
	case "rand":
		h.Number = rand.Int64()
	case "global":
		h.Number = h.Noisy.Calls
	case "read cache":
		h.Number = int64(len(h.Cache))
	case "write cache":
		h.Cache[0] = true
	case "grow":
		h.Sold = make([]int, 50_000)
	case "add":
		h.Number++
	case "later":
		h.Timers.Set("a", o.Now, order{Op: "add"})
		h.Timers.Set("b", o.Now, order{Op: "add"})
	case "reopen later":
		h.Timers.Set("a", o.Now.Add(time.Second), order{Op: "open"})
	case "refuse", "flaky":
		if o.Op == "refuse" || h.Noisy.Calls%2 == 0 {
			return []int{rand.Int()}, fmt.Errorf("call %d", h.Noisy.Calls)
		}
	}
	return nil, nil
}

func (t *theater) do(ops ...string) {
	for _, op := range ops {
		_, _ = t.c.Leader().Inside().Do(t.c.Ctx(), order{Op: op}) // some fail on purpose
		t.c.Applied()
	}
}

func (t *theater) read(read func(*hall)) { t.must(t.c.Nodes[0].Inside().Read(t.c.Ctx(), read)) }

func (t *theater) must(err error) {
	if err != nil {
		t.Helper()
		t.T.Fatal(err)
	}
}

// play runs a test, and matches its failure with a regular expression.
func play(t *testing.T, name, want string, opts storetest.Options, script func(*theater)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		var test theater
		synctest.Test(t, func(t *testing.T) {
			test.T = t
			test.c = storetest.Replicate(&test, test.apply, opts)
			test.do("open")
			script(&test)
		})
		test.Error("passed")
		if got := *test.failure.Load(); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got %q, want a match for %s", got, want)
		}
	})
}

func TestANondeterministicCommandIsNamed(t *testing.T) {
	for op, want := range map[string]string{
		"list":   `result\[\d+\] is \d+ on n\d, but \d+ on n\d`,
		"sell":   `state.Sold\[\d+\] is \d+ on n\d, but \d+ on n\d`,
		"now":    `state.At is 20.* but 20`,
		"rand":   `state.Number is \d+ on`,
		"global": `state.Number is [456] on`,
		"flaky":  `outcome is .*"error" on n\d \(call`,
	} {
		play(t, op, `"Op":"`+op+`".*`+want, storetest.Options{}, func(t *theater) {
			late := t.c.Others(t.c.Leader())[0]
			late.Disk.Slow(time.Millisecond) // virtual time would otherwise stand still
			t.do(op, "add")
		})
	}
}

func TestAChangeOutsideApplyIsNamed(t *testing.T) {
	const want = `state.Seats\[3\].Owner is "" on n\d, but "me" on n1 later; only apply`
	write := func(t *theater) { t.read(func(h *hall) { h.Seats[3].Owner = "me" }) }
	play(t, "overwritten by the next command", want, storetest.Options{}, func(t *theater) { write(t); t.do("open") })
	play(t, "overwritten by a timer", want, storetest.Options{}, func(t *theater) {
		t.do("reopen later")
		write(t)
		time.Sleep(2 * time.Second)
	})
	play(t, "at the end", want, storetest.Options{Nodes: 1}, write)
	play(t, "before Same", `Owner"\] is "me" on the first, but ""`, storetest.Options{}, func(t *theater) { write(t); t.c.Same() })
	play(t, "in a large state", `Owner is .*"me"`, storetest.Options{}, func(t *theater) { t.do("grow"); write(t) })
	play(t, "through a kept pointer", want, storetest.Options{}, func(t *theater) {
		var kept *seat
		t.read(func(h *hall) { kept = h.Seats[3] })
		t.do("add")
		kept.Owner = "me"
		t.do("add")
	})
}

func TestRestartsFromSnapshotsExposeABrokenCache(t *testing.T) {
	for op, want := range map[string]string{"read cache": "state.Number is .*0 on n2", "write cache": "n2 panicked: .*nil map"} {
		play(t, op, op+".*"+want+".*Config.Setup", storetest.Options{RestartFromSnapshots: true}, func(t *theater) { t.do(op) })
	}
}

func TestACorrectProgramPasses(t *testing.T) {
	opts := storetest.Options{RestartFromSnapshots: true, Tune: func(cfg *raftstore.Config) {
		cfg.Hooks.BeforeApply = func(raftstore.Entry) {}
		cfg.Setup = raftstore.SetupWith(func(h *hall) { h.Cache = map[int]bool{0: true} })
	}}
	play(t, "with caches, timers, errors and a watcher", "^passed$", opts, func(t *theater) {
		n2 := t.c.Nodes[1].Inside()
		t.do("read cache", "write cache", "later", "refuse")
		commands := 0
		for change, err := range n2.Watch(t.c.Ctx(), 0) {
			t.must(err)
			if commands += len(change.Commands); commands == 7 {
				break
			}
		}
		t.c.Same()
		if got := t.calls.Load(); got != 3*7 {
			t.Errorf("apply was called %d times, want 21", got)
		}
	})
	play(t, "with a restore and a crash", "^passed$", opts, func(t *theater) {
		var archive bytes.Buffer
		t.must(t.c.Leader().Store().SaveSnapshot(t.c.Ctx(), &archive))
		t.do("add")
		t.must(t.c.Leader().Store().RestoreSnapshot(t.c.Ctx(), &archive))
		leader := t.c.Leader()
		leader.Crash()
		t.do("add")
		leader.Start()
		t.c.Same()
	})
	play(t, "with a recovery that uses indexes again", "^passed$", opts, func(t *theater) {
		n := t.c.Others(t.c.Leader())[0]
		n.Crash()
		t.do(slices.Repeat([]string{"add"}, 10)...)
		for _, other := range t.c.Nodes {
			other.Crash()
		}
		t.must(raftstore.RecoverPeers(n.Dir, "", raftstore.MachineFor(n.Config(), t.apply), []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}))
		n.Start()
		t.do("add", "add")
	})
}

func TestNodesMayDifferOnPurpose(t *testing.T) {
	for name, tune := range map[string]func(*raftstore.Config){
		"without the hook":  func(cfg *raftstore.Config) { cfg.Hooks.Inspect = nil },
		"in other versions": func(cfg *raftstore.Config) { cfg.Version = uint32(cfg.NodeID[1] - '0') },
	} {
		play(t, name, "^passed$", storetest.Options{Tune: tune}, func(t *theater) { t.do("rand") })
	}
}

type shop struct {
	Owners map[int]string
	Total  json.Number
	Tags   tags
	Spare  map[int]int
	Timers raftstore.Timers[raftstore.Command]

	byOwner map[string][]int `json:"-"`
	queries int              `json:"-"`
}

func (s *shop) index() {
	s.byOwner = map[string][]int{}
	for id, owner := range s.Owners {
		s.byOwner[owner] = append(s.byOwner[owner], id)
	}
}

// tags is a set that is written in a random order.
type tags map[int]bool

func (t tags) MarshalJSON() ([]byte, error) { return json.Marshal(slices.Collect(maps.Keys(t))) }

func (t *tags) UnmarshalJSON(data []byte) error {
	var list []int
	err := json.Unmarshal(data, &list)
	*t = tags{}
	for _, tag := range list {
		(*t)[tag] = true
	}
	return err
}

var (
	shopKinds raftstore.Kinds[shop]
	now       = raftstore.Register(&shopKinds, "now", (*shop).apply)
	later     = raftstore.Register(&shopKinds, "later", func(s *shop, o order) (bool, error) {
		s.Timers.Set("t", o.Now.Add(time.Second), now.Command(o.Op))
		return true, nil
	})
)

func (s *shop) apply(op string) (bool, error) {
	switch op {
	case "open":
		s.Owners, s.Tags = map[int]string{}, tags{}
		for i := range 20 {
			s.Owners[i], s.Tags[i] = "ann", true
		}
		s.index()
		return true, nil
	case "delete":
		delete(s.Owners, 3)
		return true, nil
	case "guess":
		s.Total = json.Number(fmt.Sprint(rand.Int64()))
		return true, nil
	case "charge":
		s.Total = "1.5"
	case "cancel":
		s.Timers.Cancel("t")
	case "refuse":
		s.Spare = map[int]int{}
	}
	return false, fmt.Errorf("%w", errSoldOut)
}

var errSoldOut = errors.New("sold out")

func TestTheOptionalChecks(t *testing.T) {
	caches := storetest.Options{CheckCaches: true}
	all := storetest.Options{CheckCaches: true, RestartFromSnapshots: true}
	const charged = `error "sold out", but changed state.Total from empty to 1.5.*ErrorsWithChanges`
	for name, c := range map[string]struct {
		opts               storetest.Options
		noSetup, marshaled bool
		now, later, want   string
	}{
		"a correct program":        {opts: all, now: "refuse", later: "refuse", want: "^passed$"},
		"bugs without the options": {noSetup: true, now: "refuse", later: "guess", want: "^passed$"},
		"a change before an error": {now: "charge", want: charged},
		"the same in a timer":      {later: "charge", want: charged},
		"a canceled timer":         {now: "cancel", want: `changed state.Timers.*\["t"\]`},
		"a lost index":             {opts: caches, noSetup: true, want: `"open".*state.byOwner\["ann"\] is .* missing after a restart.*Setup`},
		"an outdated index":        {opts: caches, later: "delete", want: `"delete".*state.byOwner\["ann"\]`},
		"an ignored index": {
			opts: storetest.Options{CheckCaches: true, IgnoreCaches: []string{"byOwner"}}, noSetup: true, want: "^passed$",
		},
		"an intended change": {opts: storetest.Options{ErrorsWithChanges: []error{errSoldOut}}, now: "charge", want: "^passed$"},
		"another error":      {opts: storetest.Options{ErrorsWithChanges: []error{errors.ErrUnsupported}}, now: "charge", want: charged},
		"a random decimal":   {marshaled: true, now: "guess", want: `"guess".*state.Total is \d+ on`},
	} {
		c.opts.Tune = func(cfg *raftstore.Config) {
			cfg.VerifyMarshaled = c.marshaled
			if !c.noSetup {
				cfg.Setup = raftstore.SetupWith((*shop).index)
			}
		}
		var test theater
		synctest.Test(t, func(t *testing.T) {
			test.T = t
			cluster := storetest.Replicate(&test, shopKinds.Apply, c.opts)
			for _, command := range []raftstore.Command{now.Command("open"), later.Command(order{Op: c.later}), now.Command(c.now)} {
				if _, err := cluster.Leader().Inside().Do(cluster.Ctx(), command); !errors.As(err, new(*raftstore.CommandError)) {
					test.must(err)
				}
				for _, n := range cluster.Nodes {
					test.must(n.Inside().Read(cluster.Ctx(), func(s *shop) { s.queries++ }))
				}
			}
			time.Sleep(2 * time.Second)
		})
		test.Error("passed")
		if got := *test.failure.Load(); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: got %q, want a match for %s", name, got, c.want)
		}
	}
}

// series has its own JSON method.
type series struct {
	Values []int
	Spare  map[int]int
	last   int `json:"-"`
	memo   int `json:"-"`
}

func (s *series) UnmarshalJSON(data []byte) error {
	type plain series
	return json.Unmarshal(data, (*plain)(s))
}

func TestTheOptionalChecksChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, func(s *series, values []int) (int, error) {
			if s.Spare == nil {
				s.Spare = map[int]int{}
				return 0, errors.New("not yet")
			}
			values[0]++
			s.Values = append(s.Values, values...)
			return 0, nil
		}, storetest.Options{Nodes: 1, CheckCaches: true})
		var got string
		for i := range 3 {
			node := c.Leader().Inside()
			if _, err := node.Do(c.Ctx(), []int{i}); (err != nil) != (i == 0) {
				t.Fatalf("command %d returned %v", i, err)
			}
			if err := node.Read(c.Ctx(), func(s *series) {
				s.memo = cmp.Or(s.memo, len(s.Values))
				got = fmt.Sprint(s.Values, s.memo)
			}); err != nil {
				t.Fatal(err)
			}
		}
		if want := "[2 3] 1"; got != want {
			t.Errorf("got %s, want %s, with the stale memo that production would have", got, want)
		}
	})
}

func TestCheckCachesCoversALargeState(t *testing.T) {
	type state struct {
		Filler [40_000]bool
		Series series
	}
	var test theater
	synctest.Test(t, func(t *testing.T) {
		test.T = t
		c := storetest.Replicate(&test, func(s *state, n int) (int, error) {
			s.Series.last = n
			return 0, nil
		}, storetest.Options{Nodes: 1, CheckCaches: true})
		_, err := c.Leader().Inside().DoAll(c.Ctx(), []int{0, 7, 0})
		test.must(err)
	})
	test.Error("passed")
	if got, want := *test.failure.Load(), "state.Series.last is 7"; !strings.Contains(got, want) {
		t.Errorf("got %q, want it to say %s", got, want)
	}
}

func TestAChangeBeforeAnErrorIsFoundInALargeState(t *testing.T) {
	type state struct {
		Filler [40_000]bool
		Tags   tags
		Sold   int
	}
	for _, try := range []struct {
		op       string
		thorough bool
		want     string
	}{{"refuse", false, "passed"}, {"sell", false, "but changed the state"}, {"sell", true, "but changed state.Sold"}} {
		var test theater
		synctest.Test(t, func(t *testing.T) {
			test.T = t
			c := storetest.Replicate(&test, func(s *state, op string) (bool, error) {
				switch op {
				case "open":
					s.Tags = tags{1: true, 2: true, 3: true, 4: true}
					return true, nil
				case "sell":
					s.Sold++
				}
				return false, errSoldOut
			}, storetest.Options{Nodes: 1, CheckErrors: try.thorough})
			for _, command := range []string{"open", try.op, try.op, try.op} {
				_, _ = c.Leader().Inside().Do(c.Ctx(), command)
			}
		})
		test.Error("passed")
		assert.Contains(t, *test.failure.Load(), try.want)
	}
}

// fatalOnly is a storetest.TB without an Error method.
type fatalOnly struct{ storetest.TB }

func TestAFailureReachesATestThatHasOnlyFatal(t *testing.T) {
	var test theater
	synctest.Test(t, func(t *testing.T) {
		test.T = t
		opts := storetest.Options{Nodes: 1}
		test.c = storetest.Replicate(fatalOnly{&test}, test.apply, opts)
		test.do("open")
		test.read(func(h *hall) { h.Seats[3].Owner = "me" })
	})
	test.Error("passed")
	assert.Contains(t, *test.failure.Load(), "only apply")
}
