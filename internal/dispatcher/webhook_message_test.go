package dispatcher

import (
	"encoding/base64"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const webhookSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

// The values are those with which the libraries of Standard Webhooks test themselves.
func TestTheSignatureIsThatOfStandardWebhooks(t *testing.T) {
	key := assert.Must(checkWebhook(api.NewWebhook{URL: "http://127.0.0.1", Secret: webhookSecret}))
	got := sign(key, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
	assert.Equal(t, "the signature", got, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=")

	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "the header", r.Header.Get("Webhook-Signature"), sign(key, "id", "77", assert.Must(io.ReadAll(r.Body))))
		assert.Equal(t, "the id and the time", r.Header.Get("Webhook-Id")+" "+r.Header.Get("Webhook-Timestamp"), "id 77")
	}))
	defer server.Close()
	assert.NoError(t, sendWebhook(t.Context(), nil, &fsm.Webhook{Url: server.URL, Key: key}, api.Notification{ID: "id"}, time.Unix(77, 0)))
}

func TestAFailedDeliverySaysWhyWithoutTheURL(t *testing.T) {
	var followed atomic.Bool
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved/hunter2":
			http.Redirect(w, r, "/target", http.StatusTemporaryRedirect)
		case "/malformed/hunter2":
			w.Header().Set("Location", "http://127.0.0.1:hunter2/")
			w.WriteHeader(http.StatusFound)
		case "/target":
			followed.Store(true)
		default:
			http.Error(w, r.URL.Path, http.StatusNotFound)
		}
	})
	plain, closed := httptest.NewServer(handler), httptest.NewServer(handler)
	untrusted := httptest.NewUnstartedServer(handler)
	defer plain.Close()
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	closed.Close()
	for url, want := range map[string]string{
		plain.URL: "status 404", plain.URL + "/moved": "redirect (307)", plain.URL + "/malformed": "without a valid response",
		untrusted.URL: "certificate", closed.URL: "connection refused", strings.Replace(plain.URL, "http", "https", 1): "scheme",
	} {
		err := sendWebhook(t.Context(), nil, &fsm.Webhook{Url: url + "/hunter2"}, api.Notification{}, time.Now())
		assert.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "hunter2", "127.0.0.1")
	}
	assert.Equal(t, "whether the redirect was followed", followed.Load(), false)
}

func TestAMalformedURLOrSecretIsRefusedWithoutQuotingIt(t *testing.T) {
	for _, url := range []string{"", "h", "ftp://h", "https:///p", "http://h:port", "http://h/a\nb", "http://h/ a"} {
		_, err := checkWebhook(api.NewWebhook{URL: url, Secret: webhookSecret})
		assert.ErrorIs(t, url, err, errURL)
	}
	ofSize := func(n int) string { return "whsec_" + base64.StdEncoding.EncodeToString(make([]byte, n)) }
	for _, wrong := range []string{"", webhookSecret[6:], webhookSecret + "!", ofSize(23), ofSize(65)} {
		_, err := checkWebhook(api.NewWebhook{URL: "http://127.0.0.1", Secret: wrong})
		assert.ErrorContains(t, err, "the secret must be")
	}
}

func TestNamesStayText(t *testing.T) {
	const name = "<!channel> @here <@U1> `x` *b* [a](http://a.example) &lt; ~c #d :e: \\ | \n\u202e"
	n := &fsm.Notice{Kind: fsmpb.NoticeAppFailed, Subject: "_<a>~", Name: name, User: name, Queue: name, Cause: "why"}
	m := webhookMessage([]*fsm.Notice{n}, 0, "https://ui")
	assert.Equal(t, "the link", m.Link, "https://ui/app?id=%5F%3Ca%3E%7E")
	assert.Equal(t, "the name", m.Name, name)
	text := strings.TrimSuffix(m.Text, " has failed: why. "+m.Link)
	assert.NotContains(t, text, strings.Split("<>!@*[]()&~#:\\|./\n\u202e", "")...)
	assert.Equal(t, "the number of backticks", strings.Count(text, "`"), 8)
}

func TestASummaryHasAStableIDAndAShortText(t *testing.T) {
	var notices []*fsm.Notice
	for i := range 100 {
		notices = append(notices, &fsm.Notice{Kind: fsmpb.NoticeScheduleMissed, Subject: "s", KeyMs: int64(i+1) * 1000, Runs: 2})
	}
	notices[99].Kind = fsmpb.NoticeDriverFailed
	m := webhookMessage(notices, 900, "https://n1")
	assert.Equal(t, "the count", m.Count, 1000)
	assert.Equal(t, "the lines", strings.Count(m.Text, "\n"), summaryLines+1)
	assert.Contains(t, m.Text, "1000 failures", "The driver",
		"The schedule `s` has missed 2 runs, the latest for 1970-01-01 00:00:01 UTC. https://n1/schedule?id=s")
	assert.Equal(t, "the id on another node", webhookMessage(notices, 900, "https://n2").ID, m.ID)
	assert.Equal(t, "the id of a failure on its own", webhookMessage(notices[7:8], 0, "").ID, m.Failures[7].ID)
	assert.Equal(t, "whether two failures share an id", m.Failures[0].ID == m.Failures[1].ID, false)
	assert.Equal(t, "whether two summaries share an id", m.ID == webhookMessage(notices[1:], 900, "").ID, false)
}
