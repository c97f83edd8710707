package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// till is a program with kinds.
type till struct {
	Cents  map[string]int
	Timers raftstore.Timers[raftstore.Command]
}

type payment struct {
	raftstore.Dated
	To    string
	Cents int
}

func (p payment) WatchTopics() []string { return []string{p.To} }

type receipt struct {
	Balance int
	Booked  time.Time
}

type order struct {
	raftstore.Timed
	To    string
	Cents int
	In    time.Duration
}

func (b *till) pay(p payment) (receipt, error) {
	if p.To == "" {
		return receipt{}, errNoName
	}
	if b.Cents == nil {
		b.Cents = map[string]int{}
	}
	b.Cents[p.To] += p.Cents
	return receipt{b.Cents[p.To], p.WallTime}, nil
}

// tillRelease is the first release of the program.
type tillRelease struct {
	raftstore.Kinds[till]
	pay   raftstore.Kind[till, payment, receipt]
	order raftstore.Kind[till, order, bool]
}

func newTill() *tillRelease {
	r := new(tillRelease)
	r.pay = raftstore.Register(&r.Kinds, "pay", (*till).pay)
	r.order = raftstore.Register(&r.Kinds, "order", func(b *till, o order) (bool, error) {
		b.Timers.Set(o.To, o.Now.Add(o.In), r.pay.Command(payment{To: o.To, Cents: o.Cents}))
		return true, nil
	})
	return r
}

// tillOptions returns the options for a cluster of tills.
func tillOptions(nodes int) storetest.Options {
	return storetest.Options{Nodes: nodes, RestartFromSnapshots: true, Tune: func(cfg *raftstore.Config) { cfg.BackgroundSnapshots = true }}
}

func wantCents(t *testing.T, n *raftstore.Node[till], name string, want int) {
	t.Helper()
	var got int
	if err := n.Read(t.Context(), func(b *till) { got = b.Cents[name] }); err != nil || got != want {
		t.Fatalf("%s has %d cents, and the error is %v; want %d", name, got, err, want)
	}
}

func TestKindsAreExecutedOnceAlthoughTheLeaderDies(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		r := newTill()
		c := storetest.Replicate(t, r.Apply, tillOptions(3))
		leader := c.Leader()
		n := c.Others(leader)[0].Inside()
		_, err := r.order.Do(c.Ctx(), n, order{To: "later", Cents: 5, In: time.Minute})
		assert.ErrorIs(t, "the order", err, nil)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				got, err := r.pay.DoWithKey(t.Context(), n, fmt.Sprint(i%10), payment{To: "a", Cents: 1})
				if err != nil || got.Balance == 0 || got.Booked.IsZero() {
					t.Errorf("got %+v and the error %v, want a receipt", got, err)
				}
			})
		}
		assert.ErrorIs(t, "a payment", n.Wait(c.Ctx(), func(b *till) bool { return b.Cents["a"] > 0 }), nil)
		leader.Crash()
		wg.Wait()
		_, err = r.order.DoWithKey(c.Ctx(), n, "1", order{To: "a", Cents: 1})
		assert.ErrorIs(t, "another kind under a used key", err, raftstore.ErrInvalidKey)

		restartFromSnapshots(c)
		time.Sleep(2 * time.Minute)
		wantCents(t, leader.Inside(), "a", 10)
		wantCents(t, leader.Inside(), "later", 5)
		c.Same()
	})
}

func TestBatchesAndWatchersOfKinds(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		r := newTill()
		c := storetest.Replicate(t, r.Apply, tillOptions(3))
		n := c.Others(c.Leader())[0].Inside()
		index, err := n.ReadWithIndex(c.Ctx(), func(*till) {})
		assert.ErrorIs(t, "the read", err, nil)

		typed, err := r.pay.DoAll(c.Ctx(), n, []payment{{To: "a", Cents: 1}, {}, {To: "b", Cents: 2}})
		assert.ErrorIs(t, "a batch of one kind", err, errNoName)
		assert.Equal(t, "the balance after the first payment", typed[0].Result.Balance, 1)
		if typed[1].Err == nil {
			t.Fatal("the payment without a name: got no error, want one")
		}
		assert.Equal(t, "the balance after the third payment", typed[2].Result.Balance, 2)
		mixed, err := n.DoAll(c.Ctx(), []raftstore.Command{
			r.order.Command(order{To: "a", Cents: 4, In: time.Second}),
			r.pay.Command(payment{To: "\xff"}),
			r.pay.Command(payment{To: "a", Cents: 2}),
		})
		assert.ErrorIs(t, "a batch of several kinds", err, raftstore.ErrDataLoss)
		assert.Equal[any](t, "the result of the order", mixed[0].Result, true)
		assert.Equal(t, "the balance after the last payment", mixed[2].Result.(receipt).Balance, 3)

		var seen []string
		for change, err := range n.Watch(c.Ctx(), index, "a") {
			assert.ErrorIs(t, "the watch", err, nil)
			for _, e := range change.Commands {
				p := e.Command.Args().(payment)
				seen = append(seen, fmt.Sprint(e.Command.Kind(), " ", p.Cents, "=", e.Result.(receipt).Balance, " ", p.WallTime.IsZero()))
			}
			if len(seen) >= 3 {
				break
			}
		}
		if want := []string{"pay 1=1 false", "pay 2=3 false", "pay 4=7 false"}; !slices.Equal(seen, want) {
			t.Errorf("watched %q, want %q", seen, want)
		}
	})
}

func TestAKindIsRefusedUntilAllMembersKnowIt(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		first, second := newTill(), newTill()
		empty := raftstore.Register(&second.Kinds, "empty", func(b *till, name string) (int, error) { delete(b.Cents, name); return 0, nil })
		releases := map[string]*tillRelease{"n1": first, "n2": first, "n3": first}
		type process = storetest.Process[*raftstore.Node[till]]
		c := storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (process, error) {
			n, err := raftstore.Replicate(ctx, cfg, releases[cfg.NodeID].Apply)
			if err != nil {
				return process{}, err
			}
			return process{Inside: n, Store: n.Store}, nil
		}, storetest.Options{})
		deploy := func(i int, r *tillRelease) {
			c.Nodes[i].Stop()
			releases[c.Nodes[i].ID] = r
			c.Nodes[i].Start()
		}
		try := func(what string, want error) {
			t.Helper()
			_, err := empty.Do(c.Ctx(), c.Nodes[0].Inside(), "nobody")
			assert.ErrorIs(t, what, err, want)
			_, err = second.pay.Do(c.Ctx(), c.Nodes[0].Inside(), payment{To: "a", Cents: 1})
			assert.ErrorIs(t, what+", an old kind", err, nil)
		}
		try("on an old node", raftstore.ErrTooOld)
		deploy(0, second)
		deploy(1, second)
		try("with one old node", raftstore.ErrTooOld)
		c.Nodes[2].Stop()
		try("while that is down", raftstore.ErrTooOld)

		deploy(2, second)
		time.Sleep(5 * time.Second)
		deploy(2, first)
		time.Sleep(5 * time.Second)
		try("after a rollback", raftstore.ErrTooOld)

		// The others have never used the kind, and have not heard from the third node since they started.
		deploy(2, second)
		c.Nodes[2].Stop()
		deploy(0, second)
		deploy(1, second)
		try("while an upgraded node is down", nil)
		c.Nodes[2].Start()
		wantCents(t, c.Nodes[2].Inside(), "a", 5)

		c.Nodes[2].Crash() // a clean stop would leave a snapshot, and nothing to replay
		releases[c.Nodes[2].ID] = first
		c.Nodes[2].Start()
		c.Until("the old node to stop", func() bool { return c.Nodes[2].Store().Err() != nil })
		if err := c.Nodes[2].Store().Err(); !errors.Is(err, raftstore.ErrDataLoss) || !strings.Contains(err.Error(), `kind "empty"`) {
			t.Errorf("an old node that finds the kind in its log stops with %v, want an error that names it", err)
		}
		c.Nodes[2].Crash()
	})
}

func TestTheArgumentsAndResultsOfAKindAreConverted(t *testing.T) {
	type transfer struct {
		Account string
		Cents   int
	}
	type statement struct{ Total int }
	conversions := []raftstore.Conversion{
		raftstore.Convert(func(p payment) transfer { return transfer{p.To, p.Cents} }),
		raftstore.Convert(func(r receipt) statement { return statement{r.Balance} }),
	}
	var next raftstore.Kinds[till]
	pay := raftstore.Register(&next, "pay", func(b *till, p transfer) (statement, error) {
		r, err := b.pay(payment{To: p.Account, Cents: p.Cents})
		return statement{r.Balance}, err
	})
	raftstore.Register(&next, "order", func(*till, order) (bool, error) { return false, nil })

	fromEachFormat(t, func(t *testing.T, f storedFormat) {
		r := newTill()
		c := startWriters(t, f, r.Apply, tillOptions(1))
		_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "k", r.pay.Command(payment{To: "a", Cents: 1}))
		assert.ErrorIs(t, "the payment", err, nil)
		_, err = c.Nodes[0].Inside().Do(c.Ctx(), r.order.Command(order{To: "a", Cents: 10, In: time.Minute}))
		assert.ErrorIs(t, "the order", err, nil)
		restartFromSnapshots(c)
		assert.Must(c.Nodes[0].Inside().Do(c.Ctx(), r.pay.Command(payment{To: "a", Cents: 100})))

		c.Nodes[0].Crash()
		_, err = raftstore.Replicate(t.Context(), c.Nodes[0].Config(), next.Apply)
		if err == nil || !strings.Contains(err.Error(), `timer "a"`) {
			t.Fatalf("without conversions: got the error %v, want one about the timer", err)
		}
		n := nextRelease(t, c.Nodes[0], next.Apply, conversions...)
		if got, err := pay.DoWithKey(c.Ctx(), n, "k", transfer{"a", 1}); got.Total != 1 || err != nil {
			t.Errorf("the repetition: got %+v and the error %v, want 1", got, err)
		}
		_, err = pay.DoWithKey(c.Ctx(), n, "k", transfer{"a", 2})
		assert.ErrorIs(t, "another payment under its key", err, raftstore.ErrInvalidKey)
		time.Sleep(2 * time.Minute)
		wantCents(t, n, "a", 111)
	})
}

func TestAProgramMovesToKinds(t *testing.T) {
	var kinds raftstore.Kinds[listV1]
	push := raftstore.Register(&kinds, "push", func(l *listV1, id int) (int, error) { return l.push(pushV1{id}) })
	fromEachFormat(t, func(t *testing.T, f storedFormat) {
		c := startWriters(t, f, (*listV1).push, OneNode)
		_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "k", pushV1{7})
		assert.ErrorIs(t, "the old command", err, nil)
		n := nextRelease(t, c.Nodes[0], kinds.Apply, raftstore.Convert(func(p pushV1) raftstore.Command { return push.Command(p.ID) }))
		for key, want := range map[string]int{"k": 1, "new": 2} {
			if got, err := push.DoWithKey(c.Ctx(), n, key, 7); got != want || err != nil {
				t.Errorf("the key %s: got %d and the error %v, want %d", key, got, err, want)
			}
		}
	})
}

func TestATimerThatCannotBeStoredStillFires(t *testing.T) {
	type meter struct {
		Fired  bool
		Timers raftstore.Timers[raftstore.Command]
	}
	var kinds raftstore.Kinds[meter]
	fire := raftstore.Register(&kinds, "fire", func(m *meter, f float64) (any, error) { m.Fired = math.IsNaN(f); return nil, nil })
	set := raftstore.Register(&kinds, "set", func(m *meter, c struct{ raftstore.Timed }) (any, error) {
		m.Timers.Set("t", c.Now.Add(time.Minute), fire.Command(math.NaN()))
		return nil, nil
	})
	InVirtualTime(t, func(t *testing.T) {
		m := Meters{}
		c, _ := Unchecked(t, kinds.Apply, 1, m.Attach)
		n := c.Nodes[0].Inside()
		Do(t, n, set.Command(struct{ raftstore.Timed }{}))
		assert.ErrorIs(t, "a snapshot with the timer", n.SaveSnapshot(c.Ctx(), io.Discard), raftstore.ErrDataLoss)
		pending := m.Sum(t, "ha_dispatcher_raftstore_timers")
		assert.ErrorIs(t, "the timer", n.Wait(t.Context(), func(m *meter) bool { return m.Fired }), nil)
		assert.ErrorIs(t, "a snapshot after it", n.SaveSnapshot(c.Ctx(), io.Discard), nil)
		if fired := m.Sum(t, "ha_dispatcher_raftstore_timers_fired_total"); pending != 1 || fired != 1 {
			t.Errorf("the metrics showed %v pending timers and %v fired ones, want 1 and 1", pending, fired)
		}
	})
}

func replicateWith[A, R any](t *testing.T) error {
	var kinds raftstore.Kinds[till]
	raftstore.Register(&kinds, "k", func(*till, A) (r R, err error) { return r, nil })
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{}, kinds.Apply)
	return err
}

func TestMistakesWithKindsAreExplained(t *testing.T) {
	register := func(name string) (err error) {
		defer func() { err, _ = recover().(error) }()
		raftstore.Register(&newTill().Kinds, name, (*till).pay)
		return nil
	}
	_, noKinds := raftstore.Replicate(t.Context(), raftstore.Config{}, new(raftstore.Kinds[till]).Apply)
	for want, err := range map[string]error{
		"registered twice":             register("pay"),
		"must have 1 to 64":            register("a b"),
		"has no kinds":                 noKinds,
		"export the field":             replicateWith[int, struct{ hidden int }](t),
		"would never get the log time": replicateWith[struct{ Inner order }, int](t),
		"only the state's Timers":      replicateWith[[]raftstore.Command, int](t),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want %q", err, want)
		}
	}
}

func TestKindsApplyCanBeCalledDirectly(t *testing.T) {
	r, b := newTill(), new(till)
	got, err := r.Apply(b, r.pay.Command(payment{To: "a", Cents: 3}))
	if got != (receipt{Balance: 3}) || err != nil {
		t.Errorf("got %+v and the error %v, want a balance of 3", got, err)
	}
	if _, err := r.Apply(b, raftstore.Command{}); err == nil {
		t.Error("a command without a kind was accepted")
	}
}

func TestAConversionIsOnlyAppliedToItsKinds(t *testing.T) {
	type amount struct{ Cents int }
	type change struct{ By int }
	var old, next raftstore.Kinds[int]
	credit := raftstore.Register(&old, "credit", func(sum *int, a amount) (int, error) { *sum += a.Cents; return *sum, nil })
	debit := raftstore.Register(&old, "debit", func(sum *int, a amount) (int, error) { *sum -= a.Cents; return *sum, nil })
	apply := func(sum *int, c change) (int, error) { *sum += c.By; return *sum, nil }
	raftstore.Register(&next, "credit", apply)
	nextDebit := raftstore.Register(&next, "debit", apply)
	up := raftstore.Convert(func(a amount) change { return change{a.Cents} })
	down := raftstore.Convert(func(a amount) change { return change{-a.Cents} })

	for want, c := range map[string]raftstore.Conversion{"name those that it is for": up, `for the kind "typo"`: up.ForKinds("typo")} {
		_, err := raftstore.Replicate(t.Context(), raftstore.Config{Conversions: []raftstore.Conversion{c}}, next.Apply)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want %q", err, want)
		}
	}
	fromEachFormat(t, func(t *testing.T, f storedFormat) {
		c := startWriters(t, f, old.Apply, OneNode)
		assert.Must(c.Nodes[0].Inside().Do(c.Ctx(), credit.Command(amount{100})))
		assert.Must(c.Nodes[0].Inside().Do(c.Ctx(), debit.Command(amount{30})))
		n := nextRelease(t, c.Nodes[0], next.Apply, up.ForKinds("credit"), down.ForKinds("debit"))
		if got, err := nextDebit.Do(c.Ctx(), n, change{}); got != 70 || err != nil {
			t.Errorf("after the upgrade, the sum is %d and the error %v, want 70", got, err)
		}
	})
}

func TestTheArgumentsOfTimersAreCompared(t *testing.T) {
	var calls atomic.Int64
	r := newTill()
	leak := raftstore.Register(&r.Kinds, "leak", func(b *till, o order) (bool, error) {
		b.Timers.Set("t", o.Now.Add(time.Hour), r.pay.Command(payment{Cents: int(calls.Add(1))}))
		return true, nil
	})
	InVirtualTime(t, func(t *testing.T) {
		c, _ := Unchecked(t, r.Apply, 3, nil)
		Do(t, c.Leader().Inside(), leak.Command(order{}))
		if v, err := c.Leader().Store().Verify(c.Ctx()); err != nil || !v.Members[0].Differs {
			t.Errorf("got %+v and the error %v, want a difference", v, err)
		}
	})
}

func TestUnusualArgumentsArrive(t *testing.T) {
	var kinds raftstore.Kinds[int]
	echo := raftstore.Register(&kinds, "echo", func(_ *int, a struct{ time.Time }) (int64, error) { return a.Unix(), nil })
	if got, err := kinds.Apply(nil, echo.Command(struct{ time.Time }{time.Unix(5, 0).UTC()})); got != int64(5) || err != nil {
		t.Errorf("got %v and the error %v, want 5", got, err)
	}
}

func TestOneOfSeveralConversionsToAResultMustNameItsKinds(t *testing.T) {
	type change struct{ By int }
	var kinds raftstore.Kinds[int]
	for _, name := range []string{"credit", "debit"} {
		raftstore.Register(&kinds, name, func(*int, int) (change, error) { return change{}, nil })
	}
	conversions := []raftstore.Conversion{
		raftstore.Convert(func(old struct{ Cents int }) change { return change{old.Cents} }),
		raftstore.Convert(func(old struct{ Cents int }) change { return change{-old.Cents} }).ForKinds("debit"),
	}
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{Conversions: conversions}, kinds.Apply)
	if want := "name those that it is for"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func TestAKindWaitsForAnOldMemberThatIsCutOff(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		first, second := newTill(), newTill()
		added := raftstore.Register(&second.Kinds, "added", func(*till, int) (int, error) { return 0, nil })
		releases := map[string]*tillRelease{"n1": second, "n2": second, "n3": first}
		c := storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (storetest.Process[*raftstore.Node[till]], error) {
			n, err := raftstore.Replicate(ctx, cfg, releases[cfg.NodeID].Apply)
			return storetest.Process[*raftstore.Node[till]]{Inside: n, Store: n.Store}, err
		}, LAN(storetest.Options{}))
		upgraded, old := c.Nodes[0], c.Nodes[2]
		try := func(what string, n *storetest.Node[*raftstore.Node[till]], want error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := added.Do(ctx, n.Inside(), 1)
			assert.ErrorIs(t, what, err, want)
		}
		upgraded.Lead()
		try("on the old member", old, raftstore.ErrTooOld)
		old.Crash()
		time.Sleep(5 * time.Second)
		try("while it is down", upgraded, raftstore.ErrTooOld)
		old.Start()
		try("the moment it is back", upgraded, raftstore.ErrTooOld)
		c.Network.Isolate(upgraded.Addr)
		try("on a node that may have missed its upgrade", upgraded, context.DeadlineExceeded)
		c.Network.Heal()
	})
}

// versionEcho is an embedded machine that returns the command set of each entry.
type versionEcho struct {
	statemachine.Embedded
	version uint32
	host    statemachine.Host
}

func (m *versionEcho) Version() uint32 { return m.version }

func (m *versionEcho) OldestVersion() uint32 { return 0 }

func (m *versionEcho) Attach(h statemachine.Host) { m.host = h }

func (m *versionEcho) Snapshot() []byte { return []byte{1} }

func (m *versionEcho) Restore([]byte) error { return nil }

func (m *versionEcho) Apply(e statemachine.Entry, _ func(any) error) ([]byte, error) {
	return []byte{byte(e.Version)}, nil
}

func TestAnEmbeddedMachineIsUpgradedApartFromTheProgram(t *testing.T) {
	t.Parallel()
	version := uint32(8)
	open := func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*versionEcho], err error) {
		p.Inside = &versionEcho{version: version}
		statemachine.Embed(&cfg, p.Inside)
		r, err := raftstore.Replicate(ctx, cfg, func(*int, int) (int, error) { return 0, nil })
		if err == nil {
			p.Store = r.Store
		}
		return p, err
	}
	c := storetest.Start(t, open, storetest.Options{})
	awaitSet := func(want byte) {
		c.Until("the command set", func() bool {
			n := c.Leader()
			got, err := n.Store().Propose(c.Ctx(), n.Inside().host.Wrap([]byte{1}))
			if err == nil && got[0] > want {
				t.Fatalf("an entry has the command set %d, want %d", got[0], want)
			}
			return err == nil && got[0] == want
		})
	}
	awaitSet(8)
	version = 9
	for _, n := range c.Nodes {
		n.Crash()
		awaitSet(8)
		n.Start()
	}
	awaitSet(9)

	version = 8
	c.Nodes[0].Crash()
	p, err := open(c.Ctx(), c.Nodes[0].Config())
	if err == nil {
		defer p.Store.Crash()
		c.Until("the older release to stop", func() bool { return p.Store.Err() != nil })
		err = p.Store.Err()
	}
	if !errors.Is(err, raftstore.ErrTooOld) {
		t.Errorf("after a rollback, got %v, want ErrTooOld", err)
	}
}

// halfway is an embedded machine that fails in the middle of its entries.
type halfway struct{ versionEcho }

func (*halfway) Apply(_ statemachine.Entry, execute func(any) error) ([]byte, error) {
	time.Sleep(100 * time.Millisecond)
	return nil, errors.Join(execute(new(int64(1))), errors.ErrUnsupported)
}

func TestANodeThatStopsInAnEntryDoesNotDenyLaterCommands(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		m := &halfway{versionEcho{version: 1}}
		c, _ := Unchecked(t, AddV1, 1, func(cfg *raftstore.Config) {
			cfg.Profile = raftstore.LAN
			statemachine.Embed(cfg, m)
		})
		n := c.Leader().Inside()
		time.Sleep(time.Second)
		before := n.Status().LastIndex
		var calls sync.WaitGroup
		var err error
		calls.Go(func() { _, _ = n.Propose(c.Ctx(), m.host.Wrap([]byte{1})) })
		time.Sleep(10 * time.Millisecond)
		calls.Go(func() { _, err = n.Do(c.Ctx(), 1) })
		time.Sleep(10 * time.Millisecond)
		// While an entry is being applied, the leader appends the next one only if that one is full.
		calls.Go(func() { _, _ = n.Propose(c.Ctx(), make([]byte, proposal.MaxBytes)) })
		time.Sleep(10 * time.Millisecond)
		assert.Equal(t, "the entries that were appended before the node stops", n.Status().LastIndex-before, 2)
		calls.Wait()
		assert.ErrorIs(t, "a command that is in the log", err, raftstore.ErrOutcomeUnknown)
		assert.ErrorIs(t, "the reason", err, raftstore.ErrTooOld)
		c.Nodes[0].Crash()
	})
}
