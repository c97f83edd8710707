package client

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// step is a request that a test expects, such as "GET a/v1/drivers" for the server a, and its response.
type step struct {
	request string
	status  int    // 0: the connection fails, or hangs if the body is "<hang>"
	body    string // may end with "<hang>" or "<break>"
	header  []string
}

// script is a transport that responds with its steps in order, without a network.
type script struct {
	t      *testing.T
	steps  []step
	bodies []string // of the requests so far
}

// scripted returns a client of the servers a and b, unless cfg names others. It must make exactly these requests.
func scripted(t *testing.T, cfg Config, steps ...step) (*Client, *script) {
	if cfg.Servers == nil {
		cfg.Servers = []string{"http://a", "http://b"}
	}
	c, s := connect(t, cfg), &script{t: t, steps: steps}
	c.http = httpclient.Wrap(&http.Client{Transport: s})
	t.Cleanup(func() { assert.Equal(t, "requests that were not made", len(s.steps), 0) })
	return c, s
}

func (s *script) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(cmp.Or(r.Body, io.ReadCloser(http.NoBody)))
	request := r.Method + " " + r.URL.Host + r.URL.RequestURI()
	var next step
	switch {
	case len(s.steps) > 0 && s.steps[0].request == request:
		next, s.steps = s.steps[0], s.steps[1:]
		s.bodies = append(s.bodies, string(body))
	case r.URL.Path == "/v1/cluster": // streams look for more members
		next = step{status: 200, body: "{}"}
	default:
		s.t.Errorf("got the request %s, want %v", request, s.steps)
		next = refuses(request, 400, "unexpected")
	}
	text, end, _ := strings.Cut(next.body, "<")
	rest := readerFunc(func([]byte) (int, error) {
		switch end {
		case "hang>":
			<-r.Context().Done()
			return 0, r.Context().Err()
		case "break>":
			return 0, io.ErrUnexpectedEOF
		}
		return 0, io.EOF
	})
	if next.status == 0 {
		_, _ = rest.Read(nil)
		return nil, errors.New("no connection")
	}
	resp := &http.Response{
		StatusCode: next.status, Header: http.Header{}, Request: r, Body: io.NopCloser(io.MultiReader(strings.NewReader(text), rest)),
	}
	for i := 0; i < len(next.header); i += 2 {
		resp.Header.Set(next.header[i], next.header[i+1])
	}
	return resp, nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func success(request, body string, header ...string) step { return step{request, 200, body, header} }

func refuses(request string, status int, message string) step {
	return step{request: request, status: status, body: `{"action":"ErrorResponse","message":"` + message + `"}`}
}

// uncertain is a step after which the request may have been executed.
func uncertain(request string, header ...string) step {
	return step{request, unknown.status, unknown.body, header}
}
