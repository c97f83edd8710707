package ui

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// askedBackend counts the questions to the leader.
type askedBackend struct {
	*backend
	impossibles, others int
	onAsk               func()
}

func (b *askedBackend) Reasons(ctx context.Context, ids []string) map[string]string {
	b.onAsk()
	b.others++
	return b.backend.Reasons(ctx, ids)
}

func (b *askedBackend) Impossible(ctx context.Context, ids []string) (map[string]string, error) {
	b.onAsk()
	b.impossibles++
	return b.backend.Impossible(ctx, ids)
}

func pagesOfALongQueue(t *testing.T, now *time.Time) (*Pages, *askedBackend) {
	t.Helper()
	b := &askedBackend{backend: newBackend(t), onAsk: func() {}}
	for range longQueueThreshold + 1 {
		b.submitRaw(&fsmpb.SubmitDriver{Name: "queued", Cores: 1, MemMib: 1024})
	}
	cfg := testConfig()
	cfg.Clock = func() time.Time { return *now }
	p, err := New(cfg, b)
	if err != nil {
		t.Fatal(err)
	}
	return p, b
}

func TestPagesShareWhatTheLeaderSaysAboutALongQueue(t *testing.T) {
	now := time.UnixMilli(testStart)
	p, b := pagesOfALongQueue(t, &now)
	for want := 1; want <= 2; want++ {
		for range 3 {
			getOK(t, p, "/")
		}
		if b.impossibles != want || b.others != want {
			t.Errorf("the leader was asked %d and %d times, want %d", b.impossibles, b.others, want)
		}
		now = now.Add(reasonTTL)
	}
}

func TestAPageWhoseVisitorHasGoneIsNotRendered(t *testing.T) {
	now := time.UnixMilli(testStart)
	p, b := pagesOfALongQueue(t, &now)
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	b.onAsk = leave
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
	if w.Body.Len() > 0 {
		t.Errorf("got %d bytes, want none", w.Body.Len())
	}
	b.impossibles, b.others = 0, 0
	if getOK(t, p, "/"); b.impossibles != 1 || b.others != 1 {
		t.Errorf("after cancelled questions, the leader was asked %d and %d times, want once each", b.impossibles, b.others)
	}
}
