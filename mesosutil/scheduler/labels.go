package scheduler

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Before each attempt to subscribe, the client runs the mesosapi.Hook in Run's context, if there is one. The hook
// may read what the master knows about frameworks, and returns labels to subscribe with. The engine uses this to find
// out which cluster owns a framework. This file runs the hook, and implements its reads.

// maxListBytes limits the master's list of frameworks, which includes their offers.
const maxListBytes = 256 << 20

// maxRefusalDelay is how soon a request must fail for that to count as a refusal. A later failure is a proxy's timeout.
const maxRefusalDelay = time.Second

// errBusy marks the responses with which a proxy gives up on a master.
var errBusy = errors.New("the master is busy or down")

// labelsFromHook runs the context's hook, if there is one, and returns the labels for a subscription at endpoint.
func (c *Client) labelsFromHook(ctx context.Context, endpoint string) ([]mesosapi.Label, error) {
	hook := mesosapi.HookOf(ctx)
	if hook == nil {
		return nil, nil
	}
	return hook(ctx, mesosapi.Master{URL: baseURL(endpoint), Call: c.readJSON, IsAsking: c.asking.Load})
}

// addLabels appends labels to those that info already has.
func addLabels(info *mesos.FrameworkInfo, labels []mesosapi.Label) {
	for _, l := range labels {
		info.Labels = &mesos.Labels{Labels: append(info.Labels.GetLabels(), mesos.Label{Key: l.Key, Value: &l.Value})}
	}
}

// readJSON implements mesosapi.Master.Call: it requests path from the leading master, starting at the base URL
// master, and decodes the JSON response. A master answers nothing else while it lists its frameworks, and asking again
// would only add to its work. So readJSON first checks that the master is not silent, and then waits for the response until ctx ends.
//
// A proxy may pass on only the scheduler API, and the caller must be able to tell that from an outage. So if the
// request fails although the scheduler API responds, readJSON tries once more. If the same happens again, the error
// wraps mesosapi.ErrFrameworkTemporarilyHidden, or ErrUnanswered if something has given up on a slow master.
func (c *Client) readJSON(ctx context.Context, master, path string, body []byte, into any) error {
	ping := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.masters.ping(ctx, c.masters.endpoint(master), c.cfg.Credentials)
	}
	pingErr := ping(c.cfg.CallTimeout)
	if errors.Is(pingErr, context.DeadlineExceeded) {
		return pingErr
	}
	c.asking.Store(pingErr == nil)
	defer c.asking.Store(false)
	// The timeout is short, because a master that has just failed must not delay the attempt at the next one for long.
	isUp := func() bool { return isFromLeader(ping(time.Second / 2)) }
	err := c.readJSONOnce(ctx, master, path, body, into)
	if err == nil || errors.Is(err, mesosapi.ErrFrameworkHidden) || !isUp() {
		return err
	}
	began := time.Now()
	err = c.readJSONOnce(ctx, master, path, body, into)
	switch took := time.Since(began); {
	case err == nil, !isUp():
		return err
	case errors.Is(err, errBusy), took > maxRefusalDelay && !errors.Is(err, mesosapi.ErrFrameworkHidden):
		return fmt.Errorf("%w: %w", mesosapi.ErrUnanswered, err)
	}
	return fmt.Errorf("%w: %w", mesosapi.ErrFrameworkTemporarilyHidden, err)
}

// readJSONOnce makes one attempt for readJSON, and follows redirects.
func (c *Client) readJSONOnce(ctx context.Context, master, path string, body []byte, into any) error {
	for range maxRedirects + 1 {
		next, err := c.readJSONAt(ctx, master+path, body, into)
		if next == "" {
			return err
		}
		master = baseURL(next)
	}
	return fmt.Errorf("%w: redirected more than %d times, last to %s", ErrNoLeadingMaster, maxRedirects, master)
}

// readJSONAt sends one request to the URL target. It either decodes the response, or returns the endpoint to which the
// master redirects. The error wraps mesosapi.ErrFrameworkHidden if the response shows that a retry would not help.
func (c *Client) readJSONAt(ctx context.Context, target string, reqBody []byte, into any) (next string, _ error) {
	method := http.MethodGet
	if reqBody != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(reqBody))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	if c.masters.hasSecret {
		req.SetBasicAuth(c.cfg.Credentials.Principal(), c.cfg.Credentials.Secret())
	}
	resp, err := c.masters.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusTemporaryRedirect:
		return c.masters.redirect(resp)
	case http.StatusTooManyRequests, http.StatusGatewayTimeout:
		return "", fmt.Errorf("%w: %w", errBusy, errorFromResponse(resp))
	case http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable:
		return "", errorFromResponse(resp)
	default:
		return "", fmt.Errorf("%w (HTTP %d): %s", mesosapi.ErrFrameworkHidden, resp.StatusCode, wire.ErrorText(resp.Body))
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxListBytes))
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return "", fmt.Errorf("%w: %w", mesosapi.ErrFrameworkHidden, err)
	}
	return "", nil
}
