package outbox

import (
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

func TestTheIDOfAStoredEntryNeverChanges(t *testing.T) {
	const want = "f26f73bb-4477-8470-98b9-6d4346cfe188"
	if got := idOf("mail", typed.Origin{SessionID: "W", Sequence: 1, Index: 2}, 3); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAReceiptFromBeforeARestoreRemovesNothingElse(t *testing.T) {
	var o Outbox[int]
	o.Add("a", 1)
	o.Add("a", 2)
	o.assignIDs("mail", typed.Origin{}, time.Time{})
	all := slices.Collect(o.All())
	if _, ok := o.remove(1, "another id"); ok {
		t.Error("it has removed another message with the same number")
	}
	if _, ok := o.remove(2, all[1].ID); ok {
		t.Error("it has removed a message ahead of its turn")
	}
	_, ok := o.remove(1, all[0].ID)
	assert.Equal(t, "whether the right receipt removes a message", ok, true)
	assert.Equal(t, "the number of messages after the right receipt", o.Len(), 1)
}

func TestABodyThatJSONWouldChangeIsCopiedToo(t *testing.T) {
	type body struct {
		Text   string
		Parts  map[string]any
		Sorted ordered.Map[int, [1]*int]
		Self   *body
		Sum    *big.Int
	}
	numbers := []int{1}
	original := &body{Text: "\xff", Parts: map[string]any{"a": numbers}, Sum: big.NewInt(1)}
	original.Sorted.Set(0, [1]*int{&numbers[0]})
	original.Self = original
	copied := copyOf(original)
	numbers[0] = 2
	original.Sum.SetInt64(2)
	sorted, _ := copied.Sorted.Get(0)
	assert.Equal(t, "the text of the copy", copied.Text, "\xff")
	if copied.Self != copied {
		t.Errorf("the copy's pointer to itself: got %p, want %p", copied.Self, copied)
	}
	assert.Equal(t, "the number in the copy's map", copied.Parts["a"].([]int)[0], 1)
	assert.Equal(t, "the number in the copy's ordered map", *sorted[0], 1)
	assert.Equal(t, "the sum of the copy", copied.Sum.Int64(), 1)
}

func TestNoRetryWaitsForEver(t *testing.T) {
	q := newRetryQueue()
	stubborn := &lane{penalty: 100}
	q.push(stubborn)
	for serial := range 10 {
		q.push(&lane{penalty: 1, serial: serial})
	}
	if first, second := q.pop(), q.pop(); first.serial != 9 || second != stubborn || q.len() != 9 {
		t.Errorf("got %+v and %+v, want the newest lane and the one that has waited longest", first, second)
	}
}
