package proposal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// flight is a batch that has been sent.
type flight struct {
	ctx      context.Context
	commands [][]byte
	finish   func([][]byte, error)
}

// echo returns each command as its result.
func (f flight) echo() { f.finish(f.commands, nil) }

func recordingQueue() (*Queue, *[]flight) {
	flights := new([]flight)
	return NewQueue(1, func(commands [][]byte) SendFunc {
		return func(ctx context.Context, finish func([][]byte, error)) {
			*flights = append(*flights, flight{ctx, commands, finish})
		}
	}), flights
}

func group(commands string) Commands { return bytes.Fields([]byte(commands)) }

func TestWaitingCommandsTravelTogetherAndGetTheirOwnResults(t *testing.T) {
	q, flights := recordingQueue()
	q.Add(group("first"))
	before := q.Add(group("a b"))
	withdrawn := q.Add(group("c d"))
	after := q.Add(group("e"))
	if withdrawn.Withdraw() {
		t.Error("a waiting group counts as sent")
	}
	(*flights)[0].echo()
	if got := fmt.Sprintf("%s", (*flights)[1].commands); got != "[a b e]" {
		t.Fatalf("sent %s, want [a b e]", got)
	}
	(*flights)[1].echo()
	for want, ticket := range map[string]Ticket{"[a b]": before, "[e]": after} {
		<-ticket.Done()
		if results, err := ticket.Outcome(); fmt.Sprintf("%s", results) != want || err != nil {
			t.Errorf("got %s and %v, want %s", results, err, want)
		}
	}
}

func TestBatchesAreLimitedAndGroupsAreNotSplit(t *testing.T) {
	q, flights := recordingQueue()
	for _, g := range []Commands{group("first"), make([][]byte, MaxCommands-1), group("a b"), {make([]byte, MaxBytes)}, group("c")} {
		q.Add(g)
	}
	var sizes []int
	for i := 0; i < len(*flights); i++ {
		sizes = append(sizes, len((*flights)[i].commands))
		(*flights)[i].echo()
	}
	if want := []int{1, MaxCommands - 1, 2, 1, 1}; !reflect.DeepEqual(sizes, want) {
		t.Errorf("the batches have %v commands, want %v", sizes, want)
	}
}

func TestOneFullBatchIsSentWithoutWaiting(t *testing.T) {
	q, flights := recordingQueue()
	full := make([][]byte, MaxCommands)
	for i, c := range []struct {
		group Commands
		sent  int
	}{{group("first"), 1}, {full, 1}, {full, 2}, {group("last"), 2}} {
		q.Add(c.group)
		if len(*flights) != c.sent {
			t.Fatalf("after group %d, %d batches are sent, want %d", i, len(*flights), c.sent)
		}
	}
	for i, want := range []int{3, 3, 4} {
		(*flights)[i].echo()
		if len(*flights) != want {
			t.Fatalf("after the answer to batch %d, %d batches are sent, want %d", i, len(*flights), want)
		}
	}
}

// Commands are stamped when their batch is prepared, so batches must not overtake each other.
func TestABatchWaitsUntilTheOneBeforeHasBeenHandedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proceed := make(chan struct{})
		var sent []string
		q := NewQueue(2, func(commands [][]byte) SendFunc {
			return func(context.Context, func([][]byte, error)) {
				<-proceed
				sent = append(sent, string(commands[0]))
			}
		})
		go q.Add(group("first"))
		synctest.Wait()
		q.Add(group("second")) // returns at once
		close(proceed)
		synctest.Wait()
		if fmt.Sprint(sent) != "[first second]" {
			t.Errorf("sent %v, want [first second]", sent)
		}
	})
}

func TestABatchEndsWithItsLastCaller(t *testing.T) {
	q, flights := recordingQueue()
	q.Add(group("first"))
	a, b := q.Add(group("a")), q.Add(group("b"))
	(*flights)[0].echo()
	q.Add(group("never")).Withdraw()
	sent := (*flights)[1]
	assert.Equal(t, "whether the batch counts as sent when the first caller leaves", a.Withdraw(), true)
	assert.ErrorIs(t, "the context of the batch while a caller waits", sent.ctx.Err(), nil)
	assert.Equal(t, "whether the batch counts as sent when the last caller leaves", b.Withdraw(), true)
	if sent.ctx.Err() == nil {
		t.Error("the context of the batch after the last caller has left: got no error, want one")
	}
	sent.finish(nil, context.Canceled)
	if len(*flights) != 2 {
		t.Errorf("sent %s, for which nobody waits", (*flights)[2].commands)
	}
}

func TestAListIsSplitOnlyIfItIsComplete(t *testing.T) {
	items := [][]byte{[]byte("ab"), nil, []byte("c")}
	list := EncodeList(items)
	got, ok := DecodeList(list)
	assert.Equal(t, "whether the complete list can be split", ok, true)
	if !reflect.DeepEqual(got, items) {
		t.Errorf("the items of the list: got %q, want %q", got, items)
	}
	for _, end := range []int{1, LengthSize + 1, len(list) - 1} {
		if got, ok := DecodeList(list[:end]); ok {
			t.Errorf("the first %d bytes are split into %q", end, got)
		}
	}
}

func TestCallersBeyondTheWindowEncodeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fitting = 8
		w := NewWindow()
		command := make([]byte, windowBytes/fitting-commandCost)
		ctx, cancel := context.WithCancel(t.Context())
		var encoded, inside atomic.Int64
		var callers sync.WaitGroup
		for range cap(w.encoders) + 100 {
			callers.Go(func() {
				_, err := w.Acquire(ctx, func() Size {
					encoded.Add(1)
					return Commands{command}.Size()
				})
				if err == nil {
					inside.Add(1)
				} else if !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
		}
		for _, want := range []int64{fitting, fitting + 1} {
			synctest.Wait()
			if inside.Load() != want || encoded.Load() != want+int64(cap(w.encoders)) {
				t.Errorf("%d callers have entered, want %d; %d have encoded their commands", inside.Load(), want, encoded.Load())
			}
			w.Release(windowBytes / fitting)
		}
		cancel()
		callers.Wait()
	})
}

// crowd is a growing group whose callers are back when the channel is closed.
type crowd struct {
	Commands
	back chan struct{}
}

func (c crowd) Size() Size    { return c.Commands.Size().Plus(Size{Growing: true}) }
func (c crowd) AwaitCallers() { <-c.back }

func TestTheNextBatchWaitsForACrowdToComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, flights := recordingQueue()
		first := crowd{group("a b"), make(chan struct{})}
		q.Add(first)
		q.Add(group("waiting"))
		(*flights)[0].echo()
		synctest.Wait()
		q.Add(group("back"))
		close(first.back)
		synctest.Wait()
		if got := fmt.Sprintf("%s", (*flights)[1].commands); got != "[waiting back]" {
			t.Errorf("sent %s, want [waiting back]", got)
		}
	})
}

func TestTwoGrowingGroupsDoNotShareABatch(t *testing.T) {
	q, flights := recordingQueue()
	for _, g := range []Group{group("first"), crowd{Commands: group("a")}, group("b"), crowd{Commands: group("c")}} {
		q.Add(g)
	}
	if len(*flights) != 2 || len((*flights)[1].commands) != 2 {
		t.Errorf("sent %v, want a and b in the second batch", *flights)
	}
}

func TestAGroupThatHasBecomeEmptyIsNotSent(t *testing.T) {
	q, flights := recordingQueue()
	q.Add(group(""))
	_, inFlight := q.Stats()
	if len(*flights) != 0 {
		t.Errorf("the batches sent: got %v, want none", *flights)
	}
	assert.Equal(t, "the number of batches in flight", inFlight, 0)
}

func TestAWithdrawnGroupMakesRoomInItsBatch(t *testing.T) {
	var sizes []int
	var finishFirst func([][]byte, error)
	q := NewQueue(1, func(commands [][]byte) SendFunc {
		sizes = append(sizes, len(commands))
		return func(_ context.Context, finish func([][]byte, error)) { finishFirst = finish }
	})
	large := Commands{make([]byte, MaxBytes*2/3)}
	q.Add(Commands{nil})
	q.Add(Commands{nil})
	q.Add(large).Withdraw()
	q.Add(large)
	assert.Equal(t, "whether a batch is next", q.HasNextBatch(), true)
	finishFirst([][]byte{nil}, nil)
	assert.Elements(t, "the sizes of the batches", sizes, []int{1, 2})
	assert.Equal(t, "whether another is next", q.HasNextBatch(), false)
}
