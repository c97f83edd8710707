package httpclient

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// send sends a request with an idempotency key, and reads the response.
func send(t *testing.T, c *Client, r Request) error {
	r.Method, r.Header = http.MethodPost, http.Header{"Idempotency-Key": {"k"}}
	resp, err := c.Send(t.Context(), r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

func TestARequestIsSentOnceAndItsErrorSaysSo(t *testing.T) {
	for name, r := range map[string]Request{
		"no body":  {},
		"a body":   {Body: []byte("x")},
		"a large":  {Body: make([]byte, 2*maxSmallBody)},
		"a stream": {Stream: strings.NewReader("x"), Size: -1},
	} {
		var arrived atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if r.URL.Path == "/lost" && r.Header.Get("Idempotency-Key") == "k" {
				arrived.Add(1)
				panic(http.ErrAbortHandler)
			}
		}))
		t.Cleanup(server.Close)
		c := New(Config{})
		t.Cleanup(c.Close)

		r.URL = "http://" + netutil.ReserveAddr(t)
		err := send(t, c, r)
		assert.ErrorContains(t, err, "refused")
		assert.Equal(t, name+": it was sent without a connection", WasSent(err), false)

		assert.NoError(t, send(t, c, Request{URL: server.URL})) // net/http repeats only on a connection that it has used before
		r.URL = server.URL + "/lost"
		assert.Equal(t, name+": it was sent", WasSent(send(t, c, r)), true)
		assert.Equal(t, name+": the requests that have arrived", arrived.Load(), 1)
	}
}

func TestARequestThatTimesOutLeavesItsConnectionToNoOther(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	peers := make(chan string, 2)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		peers <- r.RemoteAddr
		if r.Method == http.MethodGet {
			giveUp()
			<-r.Context().Done()
		}
	}))
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	trusted := server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	trusted.NextProtos = server.TLS.NextProtos
	c := New(Config{TLS: trusted})
	defer c.Close()

	_, err := c.Send(ctx, Request{Method: http.MethodGet, URL: server.URL, Header: http.Header{}})
	assert.ErrorIs(t, "the first request", err, context.Canceled)
	assert.NoError(t, send(t, c, Request{URL: server.URL}))
	first, second := <-peers, <-peers
	assert.Equal(t, "the connection is the same", first == second, false)
}

func TestABodyThatWasRevokedIsNeverCompleted(t *testing.T) {
	body := &revocableBody{rest: []byte("12")}
	assert.Must(body.Read(make([]byte, 1)))
	assert.Equal(t, "it counts as sent", body.revoke(), false)
	_, err := body.Read(make([]byte, 1))
	assert.ErrorIs(t, "a later read", err, context.Canceled)
}
