package outbox

import (
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

func TestTheIDOfAStoredEntryNeverChanges(t *testing.T) {
	const want = "f26f73bb-4477-8470-98b9-6d4346cfe188"
	if got := idOf("mail", typed.Origin{Writer: "W", Number: 1, Index: 2}, 3); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAReceiptFromBeforeARestoreRemovesNothingElse(t *testing.T) {
	var o Outbox[int]
	o.Add("a", 1)
	o.Add("a", 2)
	o.seal("mail", typed.Origin{}, time.Time{})
	all := slices.Collect(o.All())
	if _, ok := o.remove(1, "another id"); ok {
		t.Error("it has removed another message with the same number")
	}
	if _, ok := o.remove(2, all[1].ID); ok {
		t.Error("it has removed a message ahead of its turn")
	}
	if _, ok := o.remove(1, all[0].ID); !ok || o.Len() != 1 {
		t.Error("the right receipt has removed nothing")
	}
}
