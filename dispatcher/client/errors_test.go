package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// responding returns the URL of a server that gives the same response to every request.
func responding(t *testing.T, status int, body string) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if status == http.StatusPermanentRedirect {
			w.Header().Set("Location", "/elsewhere")
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func tryingOnce(t *testing.T, servers ...string) *Client {
	t.Helper()
	c, err := New(Config{Servers: servers, RetryFor: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestANodeThatLacksARouteIsTooOld(t *testing.T) {
	codes := map[int]string{404: refusal.UnknownPath.Code}
	for status, message := range map[int]string{
		404: "There is nothing at this path. GET /v1/openapi.json lists all paths.",
		405: "Method POST is not allowed here; use GET, HEAD, OPTIONS.",
		468: "Unknown protocol version 'v1'.",
	} {
		old := responding(t, status, fmt.Sprintf(`{"action":"ErrorResponse","code":%q,"message":%q}`, codes[status], message))
		_, err := tryingOnce(t, old).Schedule(t.Context(), "a")
		if !errors.Is(err, ErrNotOffered) || !strings.Contains(err.Error(), "too old") {
			t.Errorf("status %d: got %v, want ErrNotOffered that says that the node is too old", status, err)
		}
		if _, err := tryingOnce(t, old, responding(t, 200, "{}")).Schedule(t.Context(), "a"); err != nil {
			t.Errorf("%d, with a newer node: %v", status, err)
		}
		if _, err := tryingOnce(t, old).Schedule(t.Context(), ".."); err == nil || errors.Is(err, ErrNotOffered) {
			t.Errorf("status %d, for a name that is no path segment: got %v, want an error other than ErrNotOffered", status, err)
		}
	}
}

func TestARefusalThatNeedsAnUpgradeIsNotReportedAsAnOutage(t *testing.T) {
	const body = `{"action":"ErrorResponse","code":"needs_upgrade","message":"in other words"}`
	_, err := tryingOnce(t, responding(t, 503, body)).Schedule(t.Context(), "a")
	assert.ErrorIs(t, body, err, ErrUnavailable)
	assert.NotContains(t, err, ErrUnavailable.Error())
}

func TestProxyErrorsAreNotMistakenForNodeErrors(t *testing.T) {
	for status, want := range map[int]string{404: "path prefix", 308: "/elsewhere", 502: "no response from a node"} {
		_, err := tryingOnce(t, responding(t, status, "<html>")+"/prefix").Get(t.Context(), "a")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d: got %v, want an error with %q", status, err, want)
		}
	}
	for _, status := range []int{502, 504} {
		if _, err := tryingOnce(t, responding(t, status, "")).Submit(t.Context(), api.CreateRequest{}, ""); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%d: got %v, want ErrOutcomeUnknown", status, err)
		}
	}
}

func TestAClientBehindAProxyIgnoresTheAddressesOfNodes(t *testing.T) {
	c := tryingOnce(t, "http://127.0.0.1:1/prefix")
	c.setMembers([]string{"http://127.0.0.1:2"})
	if got := c.newFailover().servers; len(got) != 1 {
		t.Errorf("got %q, want only the proxy", got)
	}
}

func TestAWrongPrefixIsNotBlamedOnTheNode(t *testing.T) {
	for _, c := range []struct{ prefix, seen, want string }{
		{"/prefix/v1", "v1", "leave /v1 out"},
		{"/prefix/extra", "extra", "with the prefix /extra:"},
	} {
		server := "http://proxy" + c.prefix
		reply := &http.Response{StatusCode: api.StatusUnknownProtocol, Request: httptest.NewRequest(http.MethodGet, server+"/v1/drivers", nil)}
		e := parseAPIError(server, reply, []byte(`{"message":"Unknown protocol version '`+c.seen+`'."}`))
		if errors.Is(e, ErrNotOffered) || !strings.Contains(e.Message, c.want) {
			t.Errorf("%s: got %v, want an error with %q that is not ErrNotOffered", server, e, c.want)
		}
	}
}

func TestTheCodeOfAGatewayIsIgnored(t *testing.T) {
	for _, code := range []string{`401`, `"UNAUTHENTICATED"`} {
		reply := &http.Response{StatusCode: http.StatusUnauthorized, Request: httptest.NewRequest(http.MethodGet, "/v1/drivers", nil)}
		e := parseAPIError("http://gateway", reply, []byte(`{"code":`+code+`,"message":"Scheduler is not ready"}`))
		assert.Equal(t, "the message", e.Message, "Scheduler is not ready")
		assert.ErrorIs(t, "the error", e, refusal.NotReady)
	}
}
