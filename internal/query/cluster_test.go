package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestOnlyOperatorsSeeTheNamesOfTokens(t *testing.T) {
	n := fake.NewState()
	token := &fsm.Token{Name: "ci", Role: string(fsm.RoleRead), User: "ci", Hash: make([]byte, 32), Creator: "ann"}
	n.Apply(fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: token})
	n.Apply(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalAppStopped, Subject: "nightly"}})
	for operator, want := range map[bool]string{true: "token created by ann: ci, role read", false: "token created by ann: role read"} {
		events := Journal(n.State.View(), operator)
		if len(events) != 2 {
			t.Fatalf("operator %t: the events: got %v, want 2 of them", operator, events)
		}
		if events[0].String() != "application stopped: nightly" {
			t.Errorf("operator %t: the first event: got %v, want %v", operator, events[0].String(), "application stopped: nightly")
		}
		if events[1].String() != want {
			t.Errorf("operator %t: the second event: got %v, want %v", operator, events[1].String(), want)
		}
	}
}
