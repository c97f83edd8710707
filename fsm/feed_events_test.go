package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// silentFields lists the fields of a driver that a command may change without an event. The leader wakes up only
// for events, so never add a field that it must act on. Events are numbered in the replicated state, so adding one
// to a released command needs a gate.
var silentFields = map[Number][]string{
	// A status or an adopted attempt that leaves the driver's state as it is.
	fsmpb.NumberRecordStatuses:  {"Attempts", "AttemptsForgotten", "NextAttempt", "Unconfirmed", "Drops", "Reason"},
	fsmpb.NumberSubmitDriver:    {"Exclusive", "NamedRun"}, // of a replaced driver that was being killed already, and of an attached one
	fsmpb.NumberConfirmLaunches: {"Attempts", "Unconfirmed"},
	fsmpb.NumberDeleteSchedule:  {"Run", "TimeLimits", "FinishedClockMs"},
	fsmpb.NumberHostApp:         {"Spent"}, // when an application is forgotten
	fsmpb.NumberRegisterApp:     {"Spent"},
	fsmpb.NumberUpdateFiles:     {"Files"}, // of finished drivers
	fsmpb.NumberPruneFiles:      {"Files"},
}

// unannounced returns the fields in which d differs from what readers of the feed know, other than those that
// need no event.
func unannounced(number Number, known, d Driver) (fields []string) {
	// Any entry can evict a request, or start a blocked run, which may repeat a driver or hold another run back.
	known.Origin, known.ResubmittedAs = d.Origin, d.ResubmittedAs
	known.KeptAsFailure = d.KeptAsFailure // takes the place of a deletion, which has no event either
	if number == fsmpb.NumberRecordStatuses {
		known.Run.Uncertain = d.Run.Uncertain
	}
	if d.Run.Held && !known.Run.Held {
		known.Run.Held, known.WaitingMs, known.ChangedMs = true, d.WaitingMs, d.ChangedMs
	}
	was, is := reflect.ValueOf(&known).Elem(), reflect.ValueOf(&d).Elem()
	for i := range is.NumField() {
		if reflect.DeepEqual(was.Field(i).Interface(), is.Field(i).Interface()) {
			continue
		}
		if name := is.Type().Field(i).Name; !slices.Contains(silentFields[number], name) {
			fields = append(fields, name)
		}
	}
	return fields
}

// applyAndCheckEvents applies an entry, and fails if it adds or changes a driver without an event, or deletes one
// that has not ended.
func applyAndCheckEvents(t fataler, s *State, index uint64, entry []byte) []byte {
	t.Helper()
	before := s.View()
	result := s.Apply(index, entry)
	var command fsmpb.Command
	_ = unmarshalOptions.Unmarshal(entry, &command) // a malformed entry must not change any driver either
	if err := missingEvent(Number(command.Number), before, s); err != nil {
		t.Fatalf("entry %d, %s: %v", index, CommandName(Number(command.Number)), err)
	}
	return result
}

// missingEvent compares the drivers in s with what a reader knows who has followed the feed since before.
func missingEvent(number Number, before *View, s *State) error {
	known := make(map[uint64]*Driver, before.Len())
	before.After(0, func(d *Driver) bool { known[d.Seq] = d; return true })
	changes, _, _ := s.Feed().Since(before.NextChange(), 0)
	for _, c := range changes {
		if c.Kind == ChangeDriver {
			known[c.Driver.Seq] = c.Driver
		}
	}
	for _, d := range s.records.bySeq.Scan {
		was := known[d.Seq]
		delete(known, d.Seq)
		if was == d {
			continue
		}
		if was == nil {
			return fmt.Errorf("%s was added without an event; use addDriver", d.ID)
		}
		if fields := unannounced(number, *was, *d); len(fields) > 0 {
			return fmt.Errorf("%s changed in %v without an event; use fireDriver or updateDriver", d.ID, fields)
		}
	}
	for _, d := range known {
		if !d.State.Terminal() {
			return fmt.Errorf("%s was deleted while %s; end it with fireDriver first", d.ID, d.State)
		}
	}
	return nil
}

// The log of small has every command, or the test of the fixtures fails.
func TestEveryCommandEmitsItsEventsAndModifiesNoRecordInPlace(t *testing.T) {
	s := New()
	for i, entry := range small(t).log {
		before := s.View()
		want := snapshotOf(before)
		applyAndCheckEvents(t, s, uint64(i+1), entry)
		if !bytes.Equal(snapshotOf(before), want) {
			t.Fatalf("entry %d, %s, changed an earlier view; copy a record before you modify it", i+1, CommandName(numberOf(t, entry)))
		}
	}
}

func TestAMissingEventIsDetected(t *testing.T) {
	for want, mistake := range map[string]func(tx *txn, d, next *Driver){
		"changed in [Priority]": func(tx *txn, d, next *Driver) { next.Priority++; tx.updateSilently(d, next) },
		"changed in [State]":    func(tx *txn, d, next *Driver) { next.State = DriverKilled; tx.updateSilently(d, next) },
		"was added":             func(tx *txn, _, next *Driver) { next.Seq++; tx.indexDriver(next) },
		"was deleted":           func(tx *txn, d, _ *Driver) { tx.forgetDriver(d) },
	} {
		n := subscribed(t)
		d := n.driver(n.submit(nil))
		before, next := n.s.View(), *d
		mistake(&txn{State: n.s}, d, &next)
		if err := missingEvent(fsmpb.NumberRecordStatuses, before, n.s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
