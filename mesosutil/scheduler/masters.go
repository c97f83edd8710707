package scheduler

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"github.com/mesos/mesos-go/api/v1/lib/encoding"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

const (
	schedulerPath   = "/api/v1/scheduler"
	streamIDHeader  = "Mesos-Stream-Id"
	maxStreamIDSize = 256
)

// masters sends calls to Mesos masters.
type masters struct {
	http   *wire.HTTP
	scheme string // default for masters given without a scheme
	secret bool   // calls contain a secret
}

func (m *masters) request(ctx context.Context, endpoint, streamID string, call encoding.Marshaler) (*http.Request, error) {
	req, err := m.http.Request(ctx, endpoint, call)
	if err == nil && streamID != "" {
		req.Header.Set(streamIDHeader, streamID)
	}
	return req, err
}

// endpoint returns the URL of a master's scheduler API. The master is
// host:port, with or without a scheme.
func (m *masters) endpoint(master string) string {
	if !strings.Contains(master, "://") {
		master = m.scheme + "://" + master
	}
	return strings.TrimSuffix(master, "/") + schedulerPath
}

func baseURL(endpoint string) string { return strings.TrimSuffix(endpoint, schedulerPath) }

// checkStream returns the stream id of a 200 response to SUBSCRIBE.
func (m *masters) checkStream(resp *http.Response) (string, error) {
	got, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if want := m.http.Codec.Type.ContentType(); got != want {
		return "", fmt.Errorf("the response to SUBSCRIBE is %q, not %q: is this a Mesos master?", got, want)
	}
	id := resp.Header.Get(streamIDHeader)
	if id == "" || len(id) > maxStreamIDSize {
		return "", errors.New("the response to SUBSCRIBE has no valid " + streamIDHeader)
	}
	return id, nil
}

// redirect returns the target of a 307. Masters send //host:port/path; the
// scheme of the request is kept, and a secret is never redirected from https to
// http.
func (m *masters) redirect(resp *http.Response) (string, error) {
	location := resp.Header.Get("Location")
	target, err := url.Parse(location)
	if err != nil || target.Opaque != "" {
		target, err = url.Parse("//" + location) // bare host:port
	}
	if err != nil || location == "" {
		return "", fmt.Errorf("redirected to %q, which is not a URL", location)
	}
	from := resp.Request.URL
	target = from.ResolveReference(target)
	switch {
	case target.Host == "" || (target.Scheme != "http" && target.Scheme != "https"):
		return "", fmt.Errorf("redirected to %q, which is not an http URL", location)
	case from.Scheme == "https" && target.Scheme == "http" && m.secret:
		return "", fmt.Errorf("redirected from https to %q: the secret is not sent in the clear", location)
	}
	// The path stays the same (/master/api/v1/scheduler is the same resource).
	return target.Scheme + "://" + target.Host + schedulerPath, nil
}
