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

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

const (
	schedulerPath   = "/api/v1/scheduler"
	streamIDHeader  = "Mesos-Stream-Id"
	maxStreamIDSize = 256 // in bytes
)

// masterClient makes the HTTP requests to Mesos masters that don't depend on the state of a Client, so Probe uses it
// too. It builds calls, interprets redirects, and pings masters.
type masterClient struct {
	http      *wire.HTTP
	scheme    string // default for masters given without a scheme
	hasSecret bool   // requests carry a secret, for basic authentication
}

// request returns the HTTP request that sends call to endpoint. streamID is empty for SUBSCRIBE, and identifies the
// subscription for every other call.
func (m *masterClient) request(ctx context.Context, endpoint, streamID string, call encoding.Marshaler) (*http.Request, error) {
	req, err := m.http.Request(ctx, endpoint, call)
	if err == nil && streamID != "" {
		req.Header.Set(streamIDHeader, streamID)
	}
	return req, err
}

// endpoint returns the URL of a master's scheduler API. The master is
// host:port, with or without a scheme.
func (m *masterClient) endpoint(master string) string {
	if !strings.Contains(master, "://") {
		master = m.scheme + "://" + master
	}
	return strings.TrimSuffix(master, "/") + schedulerPath
}

// baseURL returns the URL of the master whose scheduler API is at endpoint.
func baseURL(endpoint string) string { return strings.TrimSuffix(endpoint, schedulerPath) }

// checkStream verifies that a 200 response to SUBSCRIBE is an event stream in the expected encoding, and returns its
// stream ID.
func (m *masterClient) checkStream(resp *http.Response) (string, error) {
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

// redirect returns the endpoint to which a 307 response points. Masters send a location of the form //host:port/path,
// so the scheme of the request is kept. If requests carry a secret, a redirect from https to http is an error.
func (m *masterClient) redirect(resp *http.Response) (string, error) {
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
	case from.Scheme == "https" && target.Scheme == "http" && m.hasSecret:
		return "", fmt.Errorf("redirected from https to %q: the secret is not sent in the clear", location)
	}
	// The path stays the same (/master/api/v1/scheduler is the same resource).
	return target.Scheme + "://" + target.Host + schedulerPath, nil
}

// probe pings the master at endpoint and, if that reaches a leading master, asks for the leader's address. err is the
// result of the ping.
func (m *masterClient) probe(ctx context.Context, endpoint string, credentials *mesosutil.Credentials) (leader string, err error) {
	if err = m.ping(ctx, endpoint, credentials); isFromLeader(err) {
		leader = m.leaderAddr(ctx, endpoint)
	}
	return leader, err
}

// isFromLeader reports whether err, the result of a ping, shows that a leading master has responded, even if it
// rejected the credentials.
func isFromLeader(err error) bool { return err == nil || errors.Is(err, mesosutil.ErrUnauthorized) }

// ping posts an empty request to the scheduler API at endpoint, and follows redirects. A leading master authenticates
// the request, and then rejects it as malformed. So that rejection counts as success, and the request has no effect.
func (m *masterClient) ping(ctx context.Context, endpoint string, credentials *mesosutil.Credentials) error {
	for range maxRedirects + 1 {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, nil)
		if err != nil {
			return err
		}
		if m.hasSecret {
			req.SetBasicAuth(credentials.Principal(), credentials.Secret())
		}
		resp, err := m.http.Do(req)
		if err != nil {
			return err
		}
		status, text := resp.StatusCode, wire.ErrorText(resp.Body)
		resp.Body.Close()
		switch {
		case status == http.StatusTemporaryRedirect:
			if endpoint, err = m.redirect(resp); err != nil {
				return err
			}
		case errors.Is(classifySubscribeResponse(status, text), mesosutil.ErrUnauthorized):
			return fmt.Errorf("%w (HTTP %d from %s)", mesosutil.ErrUnauthorized, status, baseURL(endpoint))
		case status == http.StatusServiceUnavailable:
			return fmt.Errorf("%w at %s: %s", ErrNoLeadingMaster, baseURL(endpoint), text)
		case status == http.StatusNotFound || status >= http.StatusInternalServerError:
			return fmt.Errorf("HTTP %d from %s: %s", status, baseURL(endpoint), text)
		default:
			return nil
		}
	}
	return fmt.Errorf("%w: redirected more than %d times", ErrNoLeadingMaster, maxRedirects)
}

// leaderAddr asks the master at endpoint for the host:port of the leading master, which needs no credentials. It
// returns "" if that fails.
func (m *masterClient) leaderAddr(ctx context.Context, endpoint string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL(endpoint)+"/master/redirect", nil)
	if err != nil {
		return ""
	}
	resp, err := m.http.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	target, err := url.Parse(resp.Header.Get("Location"))
	if err != nil || resp.StatusCode != http.StatusTemporaryRedirect {
		return ""
	}
	return strings.ToLower(target.Host)
}
