package storetest_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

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
	return false, errors.New("sold out")
}

func TestTheOptionalChecks(t *testing.T) {
	both := storetest.Options{CheckErrors: true, CheckCaches: true}
	all := storetest.Options{CheckErrors: true, CheckCaches: true, RestartFromSnapshots: true}
	const charged = `error "sold out", but changed state.Total from empty to 1.5`
	for name, c := range map[string]struct {
		opts               storetest.Options
		noSetup, marshaled bool
		now, later, want   string
	}{
		"a correct program":        {opts: all, now: "refuse", later: "refuse", want: "^passed$"},
		"bugs without the options": {noSetup: true, now: "charge", later: "guess", want: "^passed$"},
		"a change before an error": {opts: both, now: "charge", want: charged},
		"the same in a timer":      {opts: both, later: "charge", want: charged},
		"a canceled timer":         {opts: both, now: "cancel", want: `changed state.Timers.*\["t"\]`},
		"a lost index":             {opts: both, noSetup: true, want: `"open".*state.byOwner\["ann"\] is .* missing after a restart.*Setup`},
		"an outdated index":        {opts: both, later: "delete", want: `"delete".*state.byOwner\["ann"\]`},
		"an ignored index": {
			opts: storetest.Options{CheckCaches: true, IgnoreCaches: []string{"byOwner"}}, noSetup: true, want: "^passed$",
		},
		"a random decimal": {marshaled: true, now: "guess", want: `"guess".*state.Total is \d+ on`},
	} {
		c.opts.Tune = func(cfg *raftstore.Config) {
			cfg.Version, cfg.VerifyMarshaled = 2, c.marshaled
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
		}, storetest.Options{Nodes: 1, CheckErrors: true, CheckCaches: true})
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
