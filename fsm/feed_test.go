package fsm

import (
	"bytes"
	"math"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestFeedReturnsTheRequestedRange(t *testing.T) {
	n := subscribed(t) // change 1
	for range 9 {
		n.submit(nil)
	}
	f := n.s.Feed()
	for _, c := range []struct {
		since uint64
		limit int
		count int
		lost  bool
	}{
		{1, 0, 10, false}, {1, 3, 3, false}, {8, 100, 3, false}, {10, 0, 1, false}, {11, 0, 0, false},
		{0, 0, 0, true}, {12, 0, 0, true}, {math.MaxUint64, 1, 0, true}, {1, -1, 10, false},
	} {
		changes, lost, wake := f.Since(c.since, c.limit)
		if len(changes) != c.count || lost != c.lost || wake == nil {
			t.Errorf("since %d limit %d: %d changes, lost %v; want %d, %t and a channel to wait on",
				c.since, c.limit, len(changes), lost, c.count, c.lost)
		}
		for i, ch := range changes {
			if ch.Number != c.since+uint64(i) {
				t.Errorf("change %d has number %d, want %v", i, ch.Number, c.since+uint64(i))
			}
		}
	}
}

func TestFeedReportsEvictedChangesAsLost(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 << 30 }) // changes 1 and 2
	f := n.s.Feed()
	for i := range feedLength {
		n.submit(nil)
		if _, lost, _ := f.Since(1, 1); lost != (i+3 > feedLength) {
			t.Fatalf("change 1 of %d is lost: %v, want %v", i+3, lost, i+3 > feedLength)
		}
	}
	if _, lost, _ := f.Since(2, 0); !lost {
		t.Error("change 2 is reported as kept, want lost")
	}
	changes, lost, _ := f.Since(3, 0)
	assert.Equal(t, "lost", lost, false)
	assert.Equal(t, "len(changes)", len(changes), feedLength)
	assert.Equal(t, "changes[0].Number", changes[0].Number, 3)
	assert.Equal(t, "changes[feedLength-1].Number", changes[feedLength-1].Number, feedLength+2)
}

func TestFeedStartsAgainAfterARestore(t *testing.T) {
	n := subscribed(t)
	data := snapshot(t, n.s) // next change is 2
	for range 5 {
		n.submit(nil)
	}
	_, _, wake := n.s.Feed().Since(7, 0)
	if err := n.s.Restore(bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
	<-wake
	if _, lost, _ := n.s.Feed().Since(7, 0); !lost {
		t.Error("a reader ahead of the restored state is not told")
	}
	if _, lost, _ := n.s.Feed().Since(1, 0); !lost {
		t.Error("a reader behind the restored state is not told")
	}
	n.submit(nil)
	changes, lost, _ := n.s.Feed().Since(n.s.View().NextChange()-1, 0)
	assert.Equal(t, "lost", lost, false)
	assert.Equal(t, "len(changes)", len(changes), 1)
	assert.Equal(t, "changes[0].Number", changes[0].Number, 2)
}

// A View is never ahead of the feed: readers that continue from its NextChange
// lose nothing.
func TestReadersOfTheFeedSeeEveryChangeOnce(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 << 30 })
	const submissions = 3000
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			v := n.s.View()
			next, have := v.NextChange(), v.Len()
			for have < submissions {
				changes, lost, wake := n.s.Feed().Since(next, 7)
				if lost {
					t.Errorf("change %d is lost", next)
					return
				}
				for _, c := range changes {
					if c.Number != next {
						t.Errorf("got change %d, want %d", c.Number, next)
						return
					}
					next++
					have++
				}
				if len(changes) == 0 {
					<-wake
				}
			}
		})
	}
	for range submissions {
		n.submit(nil)
	}
	wg.Wait()
}

func TestThoseWhoWaitForARestartOfTheFeedAreWoken(t *testing.T) {
	n := newNode(t)
	restarted := n.s.Feed().Restarted()
	n.restore(snapshot(t, n.s))
	select {
	case <-restarted:
	default:
		t.Error("the restore was not announced")
	}
}
