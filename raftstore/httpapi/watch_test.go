package httpapi_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// watcher follows the counter "a" in the background.
type watcher struct {
	t      *testing.T
	events chan remote.Event[int]
	err    chan error
}

func (s *service) watch(after remote.Cursor) watcher {
	w := watcher{s.t, make(chan remote.Event[int], 100), make(chan error, 1)}
	go func() {
		for event, err := range watchRoute.Watch(s.t.Context(), s.clientFor("ann"), after, "a") {
			if err != nil {
				w.err <- err
				return
			}
			w.events <- event
		}
	}()
	time.Sleep(100 * time.Millisecond)
	return w
}

// want returns the cursor of the last event.
func (w watcher) want(sums ...int) (cursor remote.Cursor) {
	w.t.Helper()
	for _, sum := range sums {
		select {
		case event := <-w.events:
			if cursor = event.Cursor; event.Value != sum {
				w.t.Fatalf("got the event %d, want %d", event.Value, sum)
			}
		case err := <-w.err:
			w.t.Fatal(err)
		case <-time.After(10 * time.Second):
			w.t.Fatalf("the event %d has not arrived", sum)
		}
	}
	return cursor
}

func (w watcher) end() error {
	select {
	case err := <-w.err:
		return err
	case <-time.After(35 * time.Second):
		return errors.New("the watch goes on")
	}
}

func TestAWatchContinuesOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 3)
		s.addDirectly("a", 1)
		_, cursor, err := sumRoute.ReadWithCursor(s.Ctx(), s.client, "a")
		assert.NoError(t, err)
		s.addDirectly("a", 1)
		wantOnly(t, errOf(addRoute.Do(s.Ctx(), s.client, addArgs{Name: "a", N: -1})), remote.ErrRejected)
		w := s.watch(cursor)
		w.want(2)

		s.addDirectly("b", 10_001) // more than a node keeps
		time.Sleep(3 * time.Second)
		s.Network.Isolate(s.Nodes[0].Addr)
		s.addDirectly("a", 2)
		w.want(3, 4)

		s.faults <- func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { // it freezes in the middle of a line
			w.Header().Set("Raftstore-Outcome", "executed")
			w.Write([]byte(`{"cursor":"X.1.0","event":9`))
			w.(http.Flusher).Flush()
			time.Sleep(time.Minute)
		}
		s.Network.Heal()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.NoError(t, s.servers[1].Shutdown(short))
		s.addDirectly("a", 1)
		w.want(5)
		wantOnly(t, s.watch(cursor).end(), remote.ErrTooFarBehind)
	})
}

func TestACursorMayBeWithinALogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 3)
		w := s.watch("")
		s.addDirectly("a", 4)
		cursor := w.want(1, 2)

		assert.NoError(t, s.Nodes[0].Store().SaveSnapshot(s.Ctx(), io.Discard)) // after a restart, only the others have the history
		s.Nodes[0].Crash()
		s.Nodes[0].Start()
		s.addDirectly("a", 1)
		s.watch(s.watch(cursor).want(3)).want(4, 5)
	})
}

func TestAWatchEndsWhenItCannotBeTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		restore := s.backUp()
		w := s.watch("")
		s.addDirectly("a", 1)
		cursor := w.want(1)
		restore()
		wantOnly(t, w.end(), remote.ErrTooFarBehind)

		other := serve(t, 1)
		for range 20 {
			other.addDirectly("a", 1)
		}
		wantOnly(t, other.watch(cursor).end(), remote.ErrTooFarBehind)

		s.faults <- func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			next.ServeHTTP(struct{ http.ResponseWriter }{w}, r)
		}
		assert.Contains(t, s.watch("").end(), "a Flush method")

		w = s.watch("")
		s.revoked.Store(true)
		wantOnly(t, w.end(), remote.ErrDenied)
	})
}

func TestAWatchFollowsACheckThatNarrowsItsArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		w := s.watch("")
		s.narrowed.Store(true)
		time.Sleep(time.Minute)
		s.addDirectly("a", 1)
		s.addDirectly("ann", 2)
		w.want(1, 2) // the sums of ann, without that of a
	})
}

func TestOnlyAResultsOwnTopicsDecideWhoSeesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		_, cursor, err := sumRoute.ReadWithCursor(s.Ctx(), s.client, "a")
		assert.NoError(t, err)
		s.addDirectly("ben", 1)
		assert.NoError(t, errOf(own.DoAll(s.Ctx(), s.Leader().Inside(), []addArgs{{Name: "ben", Note: "ann"}, {Name: "ann", Note: "ben"}})))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var owners []string
		for event, err := range ownedRoute.Watch(ctx, s.client, cursor, "ben") {
			if err != nil {
				wantOnly(t, err, context.DeadlineExceeded)
				break
			}
			owners = append(owners, event.Value.Owner)
		}
		assert.Contains(t, owners, "[ben]")
	})
}

func TestAWatchOutlivesRestartsOfAnIdleCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		w := s.watch("")
		s.addDirectly("a", 1)
		for range 3 {
			time.Sleep(3 * time.Second)
			s.backUp()
			s.each(member.Stop)
			s.each(member.Start)
		}
		s.addDirectly("a", 1)
		w.want(1, 2)
	})
}
