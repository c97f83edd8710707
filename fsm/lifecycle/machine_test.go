package lifecycle_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	looplab "github.com/looplab/fsm"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type room struct {
	Door  door
	Trace string
}

// The argument of these hooks is what the guard returns.
type roomHooks = lifecycle.Hooks[door, action, room, error]

var (
	errLocked = errors.New("locked")
	doorTable = lifecycle.MustDeclare("door", "closed", doors())
	rooms     = lifecycle.MustBind(doorTable, tracing(doorTable))
)

// tracing returns hooks for every event and state. Callbacks record their own state and the one they see.
func tracing(table *lifecycle.Table[door, action]) roomHooks {
	h := roomHooks{
		State:  func(r *room) *door { return &r.Door },
		Guards: map[action]func(room, error) error{},
		Leave:  map[door]func(*room, error){},
		Enter:  map[door]func(*room, error){},
	}
	for _, e := range table.Events() {
		h.Guards[e] = func(_ room, err error) error { return err }
	}
	for _, s := range table.States() {
		h.Leave[s] = func(r *room, _ error) { r.Trace += fmt.Sprintf("-%s(%s)", s, r.Door) }
		h.Enter[s] = func(r *room, _ error) { r.Trace += fmt.Sprintf("+%s(%s)", s, r.Door) }
	}
	return h
}

var opened = room{"open", "-closed(closed)+open(open)"}

func wantFire(t *testing.T, m *lifecycle.Machine[door, action, room, error], from door, event action, want room) {
	t.Helper()
	r := room{Door: from}
	if err := m.Fire(&r, event, nil); err != nil || r != want {
		t.Errorf("%q in %q gives %+v (%v), want %+v", event, from, r, err, want)
	}
}

func TestCallbacksRunOnlyWhenTheStateChanges(t *testing.T) {
	wantFire(t, rooms, "closed", "open", opened)
	wantFire(t, rooms, "closed", "close", room{Door: "closed"})
}

func TestRefusedEventChangesNothing(t *testing.T) {
	for _, refusal := range []error{errLocked, looplab.NoTransitionError{}, looplab.CanceledError{}} {
		for event, want := range map[action]error{"open": refusal, "close": refusal, "slam": lifecycle.ErrIllegalTransition} {
			r := room{Door: "closed"}
			if err := rooms.Fire(&r, event, refusal); !errors.Is(err, want) || r != (room{Door: "closed"}) {
				t.Errorf("%s gives %+v (%v), want no change (%v)", event, r, err, want)
			}
			wantFire(t, rooms, "closed", "open", opened)
		}
	}
}

func TestNamesThatAreSpecialToLooplabAreOrdinary(t *testing.T) {
	var events looplab.Events
	names := []string{"", "state", "event", "enter_state", "0", "last"}
	for i, to := range names[1:] {
		events = append(events, looplab.EventDesc{Name: names[i], Src: []string{names[i]}, Dst: to})
	}
	table := lifecycle.MustDeclare("odd", "", lifecycle.FromEvents[door, action](events))
	m := lifecycle.MustBind(table, tracing(table))
	for _, e := range events {
		wantFire(t, m, door(e.Name), action(e.Name), room{door(e.Dst), fmt.Sprintf("-%[1]s(%[1]s)+%[2]s(%[2]s)", e.Name, e.Dst)})
	}
}

func TestCallbacksCanFireEvents(t *testing.T) {
	var m *lifecycle.Machine[door, action, room, error]
	h := tracing(doorTable)
	h.Enter["open"] = func(r *room, _ error) {
		if err := m.Fire(r, "close", nil); err != nil {
			t.Error(err)
		}
	}
	h.Leave["open"] = func(*room, error) { wantFire(t, m, "closed", "wall up", room{"gone", "-closed(closed)+gone(gone)"}) }
	m = lifecycle.MustBind(doorTable, h)
	wantFire(t, m, "closed", "open", room{"closed", "-closed(closed)+closed(closed)"})
}

func TestMachineWorksAfterAHookPanicked(t *testing.T) {
	h := tracing(doorTable)
	h.Leave["open"] = func(*room, error) { panic("stuck") }
	m := lifecycle.MustBind(doorTable, h)
	defer func() {
		if got := recover(); got != "stuck" {
			t.Errorf("got the panic %v, want stuck", got)
		}
		wantFire(t, m, "closed", "open", opened)
	}()
	_ = m.Fire(&room{Door: "open"}, "close", nil)
}

func TestHooksOfDifferentRecordsRunAtTheSameTime(t *testing.T) {
	const callers = 8
	var inGuard, all sync.WaitGroup
	inGuard.Add(callers)
	h := tracing(doorTable)
	h.Guards["open"] = func(room, error) error {
		inGuard.Done()
		inGuard.Wait()
		return nil
	}
	m := lifecycle.MustBind(doorTable, h)
	for range callers {
		all.Go(func() { wantFire(t, m, "closed", "open", opened) })
	}
	all.Wait()
}

func TestMachineSharesNothingWithItsCaller(t *testing.T) {
	h := tracing(doorTable)
	m := lifecycle.MustBind(doorTable, h)
	h.Guards["open"], h.Leave["closed"], h.Enter["open"] = func(room, error) error { return errLocked }, nil, nil
	wantFire(t, m, "closed", "open", opened)
}

func TestBindNamesEveryMistake(t *testing.T) {
	h := tracing(doorTable)
	if _, err := lifecycle.Bind(nil, h); err == nil {
		t.Error("Bind accepts a nil table, want an error")
	}
	h.State, h.Guards["slam"], h.Leave["ajar"], h.Enter["shut"] = nil, h.Guards["open"], h.Leave["open"], h.Enter["open"]
	_, err := lifecycle.Bind(doorTable, h)
	for _, want := range []string{`"door"`, "State is required", `Guards has the event "slam"`, `Leave has the state "ajar"`, `Enter has the state "shut"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestHooksAndRefusalsAreTheSameAfterTheLeaderCrashes(t *testing.T) {
	type command struct {
		Event  action
		Locked bool
	}
	c := storetest.Replicate(t, func(r *room, cmd command) (door, error) {
		if r.Door == "" {
			r.Door = doorTable.Initial()
		}
		var refusal error
		if cmd.Locked {
			refusal = fmt.Errorf("room 1: %w", errLocked)
		}
		err := rooms.Fire(r, cmd.Event, refusal)
		return r.Door, err
	}, storetest.Options{})
	leader := c.Leader()
	follower := c.Others(leader)[0].Inside()
	do := func(cmd command, want error) error {
		t.Helper()
		_, err := follower.Do(c.Ctx(), cmd)
		if !errors.Is(err, want) {
			t.Fatalf("%+v: got %v, want %v", cmd, err, want)
		}
		return err
	}
	refuse := func() {
		t.Helper()
		for want, got := range map[string]error{
			`door: event "open" does not apply in state open`: do(command{Event: "open"}, lifecycle.ErrIllegalTransition),
			"room 1: locked": do(command{Event: "close", Locked: true}, errLocked),
		} {
			if got.Error() != want {
				t.Errorf("got the error %q, want %q", got, want)
			}
		}
	}
	_ = do(command{Event: "open"}, nil)
	refuse()
	leader.Crash()
	refuse()
	_ = do(command{Event: "close"}, nil)
	leader.Start()
	c.Same()
	want := room{"closed", opened.Trace + "-open(open)+closed(closed)"}
	for i, n := range c.Nodes {
		var got room
		if err := n.Inside().Read(c.Ctx(), func(r *room) { got = *r }); err != nil || got != want {
			t.Errorf("node %d has %+v (%v), want %+v", i, got, err, want)
		}
	}
}

func TestAnActionRunsBetweenTheCallbacksAndForTheSameState(t *testing.T) {
	hooks := tracing(doorTable)
	act := func(r *room, _ error) { r.Trace += fmt.Sprintf("!(%s)", r.Door) }
	hooks.Actions = map[action]func(*room, error){"open": act, "close": act}
	m := lifecycle.MustBind(doorTable, hooks)
	wantFire(t, m, "closed", "open", room{"open", "-closed(closed)!(open)+open(open)"})
	wantFire(t, m, "closed", "close", room{"closed", "!(closed)"})

	r := room{Door: "closed"}
	if err := m.Fire(&r, "close", errLocked); !errors.Is(err, errLocked) || r.Trace != "" {
		t.Errorf("a refused event gives %+v (%v), want no action", r, err)
	}
	hooks.Actions["paint"] = act
	if _, err := lifecycle.Bind(doorTable, hooks); err == nil || !strings.Contains(err.Error(), `Hooks.Actions has the event "paint"`) {
		t.Errorf("an action for an unknown event gives the error %v, want one that names it", err)
	}
}

func TestAcceptedListsExactlyWhatFireAccepts(t *testing.T) {
	hooks := tracing(doorTable)
	delete(hooks.Guards, "close")
	m := lifecycle.MustBind(doorTable, hooks)
	for _, state := range append(doorTable.States(), "unknown") {
		for _, arg := range []error{nil, errLocked} {
			want := slices.DeleteFunc(doorTable.Events(), func(e action) bool { return m.Fire(&room{Door: state}, e, arg) != nil })
			r := room{Door: state}
			if got := m.Accepted(&r, arg); !slices.Equal(got, want) || r != (room{Door: state}) {
				t.Errorf("in %q with %v: got %q and the record %+v, want %q and no change", state, arg, got, r, want)
			}
		}
	}
}
