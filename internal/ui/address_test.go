package ui

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestPagesRefuseAQueryThatWouldLoseAFilter(t *testing.T) {
	b := newBackend(t)
	b.full()
	for _, page := range []string{"/drivers?state=QUEUED&q=50%", "/drivers?user=&user=x", "/schedules?q=a;b"} {
		status, body := get(t, actingPages(b), page)
		if status != http.StatusBadRequest {
			t.Errorf("%s: got status %d, want 400", page, status)
		}
		assert.NotContains(t, body, "data-post")
	}
}

func TestSelectAllSaysThatMoreDriversMatch(t *testing.T) {
	b := newBackend(t)
	for range 130 {
		b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "etl", Cores: 1})
	}
	for _, page := range []string{"/drivers?state=QUEUED", "/"} {
		assert.Contains(t, getOK(t, actingPages(b), page), `data-partial="more drivers match"`, "Select all on this page; more drivers match")
	}
	assert.NotContains(t, getOK(t, actingPages(b), "/drivers?limit=200"), "data-partial")
}

func TestRedirectsKeepThePrefixOfAProxy(t *testing.T) {
	pages := newBackend(t).pages(testConfig())
	for path, want := range map[string]string{"//timeline?a=1": "/timeline?a=1", "///": "/", "/driver//a%2Fb": "/driver/a%2Fb", "/driver//": "/driver/"} {
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://node"+path, nil))
		from, _ := url.Parse("http://proxy/prefix" + path)
		if to, err := from.Parse(w.Header().Get("Location")); err != nil || to.String() != "http://proxy/prefix"+want {
			t.Errorf("%s leads to %v, %v, want http://proxy/prefix%s", path, to, err, want)
		}
	}
}
