package feed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var one = []Command{{CommandMeta: new(CommandMeta)}}

func TestAWatcherFallsBehindOnlyWhileItIsNotWaiting(t *testing.T) {
	large := []Command{{CommandMeta: new(CommandMeta), Data: make([]byte, MaxBytes/2)}}
	for name, filler := range map[string][]Command{"commands": slices.Repeat(one, MaxCommands/2), "bytes": large} {
		var f Feed
		idle := f.watch(0, []string{"a", "b"})
		for i := range uint64(3) {
			f.Publish(Entry{i + 1, filler})
		}
		if _, err := f.Next(t.Context(), 0, nil); !errors.Is(err, ErrTooFarBehind) {
			t.Errorf("%s: got %v for a dropped entry, want ErrTooFarBehind", name, err)
		}
		if e, err := f.Next(t.Context(), 1, nil); e.Index != 2 {
			t.Errorf("%s: got entry %d and %v, want entry 2", name, e.Index, err)
		}
		f.Publish(Entry{4, []Command{{CommandMeta: &CommandMeta{Topics: []string{"a", "b"}}}}})
		if e := idle.entry; e.Index != 4 || len(f.waiting) > 0 {
			t.Errorf("%s: the idle watcher got entry %d and left %v, want entry 4 and nothing", name, e.Index, f.waiting)
		}
	}
}

func TestAWatcherGetsNoEntryTwiceAndLearnsOfEveryGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		f.SetHead(1, 0)
		time.AfterFunc(time.Second, func() {
			f.Publish(Entry{1, one})
			f.ResetTo(5)
		})
		for _, when := range []string{"while it waits", "before it asks"} {
			if e, err := f.Next(ctx, 1, nil); !errors.Is(err, ErrTooFarBehind) {
				t.Errorf("entries are skipped %s: got entry %d and %v, want ErrTooFarBehind", when, e.Index, err)
			}
		}
	})
}

func TestCallersShareOnlyTheSameWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		f.SetHead(1, 0)
		next := func(timeout time.Duration, after uint64, topics ...string) <-chan string {
			result := make(chan string, 1)
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				e, err := f.Next(ctx, after, topics)
				result <- fmt.Sprint(e.Index, err)
			}()
			synctest.Wait()
			return result
		}
		<-next(time.Second, 0, "a") // a later caller must not join a wait that has ended
		wants := []struct {
			caller string
			got    <-chan string
			want   string
		}{
			{"the first, which leaves", next(time.Second, 0, "a"), "0 context deadline exceeded"},
			{"the second, which stays", next(time.Hour, 0, "a"), "1 <nil>"},
			{"the third, which stays too", next(time.Hour, 0, "a"), "1 <nil>"},
			{"one that is further", next(time.Hour, 1, "a"), "3 <nil>"},
			{"one with more topics", next(time.Hour, 1, "a", "b"), "2 <nil>"},
			{"one with another topic", next(time.Hour, 1, "a", "c"), "3 <nil>"},
			{"one without topics", next(time.Hour, 1), "2 <nil>"},
			{"one with the empty topic", next(time.Hour, 1, ""), "3 context deadline exceeded"},
		}
		if got, want := len(f.waiting[subject{topic: "a"}]), 4; got != want {
			t.Errorf("the feed has %d watchers of a, want %d", got, want)
		}
		time.Sleep(time.Minute)
		for i, topic := range []string{"a", "b", "a"} {
			f.Publish(Entry{uint64(i) + 1, []Command{{CommandMeta: &CommandMeta{Topics: []string{topic}}}}})
		}
		for _, w := range wants {
			if got := <-w.got; got != w.want {
				t.Errorf("%s: got %q, want %q", w.caller, got, w.want)
			}
		}
		if len(f.waiting) > 0 {
			t.Errorf("the callers have left %v, want nothing", f.waiting)
		}
	})
}

// endsLate is a context that ends just after a watcher has been given its entry.
type endsLate struct {
	context.Context
	end func()
}

func (c endsLate) Done() <-chan struct{} {
	c.end()
	return c.Context.Done()
}

func TestAWatcherThatEndsDoesNotPassAnEntryThatItHasNotSeen(t *testing.T) {
	for range 64 { // select chooses at random
		var f Feed
		ctx, cancel := context.WithCancel(t.Context())
		e, err := f.Next(endsLate{ctx, func() {
			f.Publish(Entry{1, one})
			cancel()
		}}, 0, nil)
		if err != nil && e.Index != 0 {
			t.Fatalf("it would continue after entry %d", e.Index)
		}
	}
}

func TestAWatcherLearnsThatTheIndexHasGoneBack(t *testing.T) {
	for name, goBack := range map[string]func(*Feed){
		"an earlier snapshot": func(f *Feed) { f.ResetTo(3) },
		"a lower offset":      func(f *Feed) { f.SetHead(6, 0) },
	} {
		var f Feed
		f.SetHead(5, 100)
		waiting := f.watch(105, nil)
		goBack(&f)
		for when, w := range map[string]*watcher{"before": waiting, "after": f.watch(105, nil)} {
			select {
			case <-w.done:
			default:
				t.Errorf("a watcher that asks %s %s stays silent", when, name)
			}
		}
	}
}
