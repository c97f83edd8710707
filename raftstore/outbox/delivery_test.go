package outbox_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

func TestAFailingMessageBlocksOnlyItsKey(t *testing.T) {
	for name, fail := range map[string]func() (string, error){
		"error": func() (string, error) { return "", errors.New("refused") },
		"panic": func() (string, error) { panic("a bug") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := start(t, 1)
				var mended atomic.Bool
				f.run(outbox.Options{}, func(_ context.Context, m message) (string, error) {
					if m.Body.Tags[0] != "as added" {
						t.Errorf("the body was %s", m.Body.Tags[0])
					}
					m.Body.Tags[0] = "changed by a delivery"
					if m.Body.Text == "a1" && !mended.Load() {
						return fail()
					}
					return "!", nil
				})
				f.post("a1", "a2", "b1", "b2")
				time.Sleep(10500 * time.Millisecond)
				f.wantReplies("b1!", "b2!")
				attempts := f.attempts()
				failures := attempts[len(attempts)-1].Attempt
				if failures < 6 || failures > 7 || len(attempts) != failures+2 {
					t.Errorf("the last of %d attempts has the number %d, want 6 or 7 after the default backoff", len(attempts), failures)
				}
				f.wantMetrics(map[string]int{"messages": 2, "oldest_age_seconds": 10, "failing_keys": 1, "failures_total": failures})
				mended.Store(true)
				time.Sleep(15 * time.Second)
				f.wantReplies("b1!", "b2!", "a1!", "a2!")
				f.wantMetrics(map[string]int{"messages": 0, "oldest_age_seconds": 0, "failing_keys": 0, "delivered_total": 4})
			})
		})
	}
}

func TestRetriesThatHangLeaveRoomForOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{Concurrency: 4, Timeout: 5 * time.Second}, func(ctx context.Context, m message) (string, error) {
			if m.Key != "z" {
				<-ctx.Done()
			}
			return "", ctx.Err()
		})
		f.post(strings.Split("abcdefgh", "")...)
		time.Sleep(time.Second)
		if running := len(f.attempts()); running != 4 {
			t.Errorf("%d deliveries are running, want 4", running)
		}
		time.Sleep(11 * time.Second)
		f.post("z1", "z2")
		time.Sleep(100 * time.Millisecond)
		f.wantReplies("z1", "z2")
	})
}

func TestANewLeaderRepeatsOnlyTheMessageInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 3)
		old := f.Leader()
		var once sync.Once
		f.run(outbox.Options{}, func(_ context.Context, m message) (string, error) {
			if m.Body.Text == "a2" {
				once.Do(func() { f.Network.Isolate(old.Addr) })
			}
			return "", nil
		})
		f.post("a1", "a2", "a3")
		time.Sleep(3 * time.Second)
		f.Network.Heal()
		f.Same()
		f.wantReplies("a1", "a2", "a3")
		if a := f.attempts(); len(a) != 4 || a[1].ID != a[2].ID {
			t.Errorf("the deliveries are %v, want a2 twice with the same id", a)
		}
	})
}

func TestKeysThatHangOnEveryLeaderDoNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.post(strings.Split("abcdefghijklmnopqrstuvwx", "")...)
		time.Sleep(3 * time.Second)
		f.run(outbox.Options{Concurrency: 2, Timeout: 2 * time.Second}, func(ctx context.Context, m message) (string, error) {
			if m.Key == "z" && m.Attempt == 1 {
				return "", errors.New("just once")
			}
			if m.Key < "x" {
				<-ctx.Done()
			}
			return "", ctx.Err()
		})
		time.Sleep(time.Second)
		f.post("y", "z")
		time.Sleep(2 * time.Second)
		f.wantReplies("x", "y", "z")
	})
}

func TestTheLastKeyOfALargeBacklogIsFound(t *testing.T) {
	for _, ahead := range []int{1024, 1100} { // a scan ends after 1024 messages
		synctest.Test(t, func(t *testing.T) {
			f := start(t, 1)
			_, err := replace.Do(f.Ctx(), f.Leader().Inside(), append(bytes.Repeat([]byte("a"), ahead), 'b'))
			assert.NoError(t, err)
			f.run(outbox.Options{}, func(ctx context.Context, m message) (string, error) {
				if m.Key == "a" {
					<-ctx.Done()
				}
				return "", ctx.Err()
			})
			time.Sleep(time.Second)
			f.wantReplies("b")
		})
	}
}

func TestDeliveriesGoOnAfterApplyHasResetTheOutbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{Concurrency: 1}, func(context.Context, message) (string, error) { return "", nil })
		for _, texts := range []string{"ab", "cd", "efg"} {
			_, err := replace.Do(f.Ctx(), f.Leader().Inside(), []byte(texts))
			assert.NoError(t, err)
			time.Sleep(time.Second)
		}
		var called, replies []string
		for _, m := range f.attempts() {
			called = append(called, m.Body.Text)
		}
		want := strings.Split("abcdefg", "")
		assert.Elements(t, "the deliveries", called, want)
		// The results of different keys may be committed in any order.
		assert.NoError(t, f.Leader().Inside().Read(f.Ctx(), func(o *office) { replies = slices.Sorted(slices.Values(o.Replies)) }))
		assert.Elements(t, "the replies, sorted", replies, want)
	})
}

func TestAResultComesWithItsMessageAndTheTimeOfItsDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{}, func(context.Context, message) (string, error) {
			time.Sleep(2 * time.Second)
			return "", nil
		})
		posted := time.Now()
		f.post("a1")
		time.Sleep(3 * time.Second)
		var got reply
		assert.NoError(t, f.Leader().Inside().Read(f.Ctx(), func(o *office) { got = o.Last }))
		assert.Equal(t, "the ID", got.ID, f.attempts()[0].ID)
		assert.Equal(t, "the key", got.Key, "a")
		assert.Equal(t, "the date, since the posting", got.WallTime.Sub(posted).Round(time.Second), 2*time.Second)
		assert.Equal(t, "the log time, since the posting", got.Now.Sub(posted).Round(time.Second), 2*time.Second)
	})
}

func TestAResetOfTheOutboxEndsThePauseOfAFailingKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.run(outbox.Options{MinBackoff: time.Minute}, func(_ context.Context, m message) (string, error) {
			if m.Body.Text == "a1" {
				return "", errors.New("no such address")
			}
			return fmt.Sprint(" at attempt ", m.Attempt), nil
		})
		f.post("a1")
		time.Sleep(time.Second)
		_, err := replace.Do(f.Ctx(), f.Leader().Inside(), []byte("a"))
		assert.NoError(t, err)
		time.Sleep(time.Second)
		f.wantReplies("a at attempt 1")
	})
}

func TestRunReturnsOnlyAfterItsDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, 1)
		f.post("a1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var returned atomic.Bool
		err := mail.Run(ctx, f.Leader().Inside(), func(ctx context.Context, _ message) (string, error) {
			<-ctx.Done()
			time.Sleep(time.Second)
			returned.Store(true)
			return "", ctx.Err()
		}, outbox.Options{})
		assert.ErrorIs(t, "Run", err, context.DeadlineExceeded)
		assert.Equal(t, "the delivery has returned", returned.Load(), true)
		f.run(outbox.Options{}, func(context.Context, message) (string, error) { return " by a second Run", nil })
		time.Sleep(time.Second)
		f.wantReplies("a1 by a second Run")
	})
}

// Each message has a key of its own, and the log is much slower than the receiver. An inherited message also needs a record of its
// attempt.
func TestABacklogNeedsFewLogEntriesAndKeepsItsLimits(t *testing.T) {
	testutil.Slow(t)
	const messages, concurrency = 1000, 16
	for _, inherited := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := startWithChecks(t, 1, false)
			leader := f.Leader()
			fill := func() {
				_, err := postToMany.Do(f.Ctx(), leader.Inside(), messages)
				assert.NoError(t, err)
			}
			waiting := func() (n int) {
				_, err := leader.Inside().ReadStale(f.Ctx(), func(o *office) { n = o.Mail.Len() })
				assert.NoError(t, err)
				return n
			}
			if inherited {
				fill()
			}
			leader.Disk.Slow(5 * time.Millisecond)
			first := leader.Store().Status().LastIndex
			var mu sync.Mutex
			var calls, mostCalls, delivered, mostUncommitted int
			f.run(outbox.Options{}, func(context.Context, message) (string, error) {
				mu.Lock()
				calls, delivered = calls+1, delivered+1
				mostCalls, mostUncommitted = max(mostCalls, calls), max(mostUncommitted, delivered-(messages-waiting()))
				mu.Unlock()
				time.Sleep(100 * time.Microsecond)
				mu.Lock()
				defer mu.Unlock()
				calls--
				return "", nil
			})
			if !inherited {
				time.Sleep(time.Millisecond)
				fill()
			}
			time.Sleep(10 * time.Second)
			assert.Equal(t, "messages that are left", waiting(), 0)
			assert.Equal(t, "deliveries", delivered, messages)
			perEntry := messages / int(leader.Store().Status().LastIndex-first)
			if perEntry < 20 || mostCalls > concurrency || mostUncommitted > 8*concurrency {
				t.Errorf("got %d messages for each entry, %d calls at once and %d uncommitted; want at least 20, and at most 16 and 128",
					perEntry, mostCalls, mostUncommitted)
			}
		})
	}
}
