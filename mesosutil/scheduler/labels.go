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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// maxListBytes limits the master's list of frameworks, which includes their offers.
const maxListBytes = 256 << 20

// labels runs the context's hook, if there is one, and returns the labels for a subscription at endpoint.
func (d *Client) labels(ctx context.Context, endpoint string) ([]frameworklist.Label, error) {
	hook := frameworklist.HookOf(ctx)
	if hook == nil {
		return nil, nil
	}
	return hook(ctx, frameworklist.Master{URL: baseURL(endpoint), Call: d.read})
}

// addLabels appends labels to those that the program has set.
func addLabels(info *mesos.FrameworkInfo, labels []frameworklist.Label) {
	for _, l := range labels {
		info.Labels = &mesos.Labels{Labels: append(info.Labels.GetLabels(), mesos.Label{Key: l.Key, Value: &l.Value})}
	}
}

// read decodes the JSON at a path of the leading master. A proxy may pass on only the scheduler API. So a path counts as
// blocked if it fails both before and after that API has responded.
func (d *Client) read(ctx context.Context, master, path string, body []byte, into any) error {
	err := d.readOnce(ctx, master, path, body, into)
	if err == nil || errors.Is(err, frameworklist.ErrHidden) || !d.responds(ctx, master) {
		return err
	}
	if err = d.readOnce(ctx, master, path, body, into); err != nil && d.responds(ctx, master) {
		return fmt.Errorf("%w: %w", frameworklist.ErrTemporarilyHidden, err)
	}
	return err
}

// responds reports whether the scheduler API answers promptly. A silent master must not delay the next one for long.
func (d *Client) responds(ctx context.Context, master string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second/2)
	defer cancel()
	return answered(d.masters.knock(ctx, d.masters.endpoint(master), d.cfg.Credentials))
}

// readOnce is one attempt of read. It follows redirects.
func (d *Client) readOnce(ctx context.Context, master, path string, body []byte, into any) error {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.CallTimeout)
	defer cancel()
	for range maxRedirects + 1 {
		next, err := d.readAt(ctx, master+path, body, into)
		if next == "" {
			return err
		}
		master = baseURL(next)
	}
	return fmt.Errorf("%w: redirected more than %d times, last to %s", ErrNoLeadingMaster, maxRedirects, master)
}

// readAt asks one master. It fills reply, or returns the endpoint of a redirect.
func (d *Client) readAt(ctx context.Context, target string, call []byte, reply any) (next string, _ error) {
	method := http.MethodGet
	if call != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(call))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	if d.masters.secret {
		req.SetBasicAuth(d.cfg.Credentials.Principal(), d.cfg.Credentials.Secret())
	}
	resp, err := d.masters.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusTemporaryRedirect:
		return d.masters.redirect(resp)
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return "", refusal(resp)
	default:
		return "", fmt.Errorf("%w (HTTP %d): %s", frameworklist.ErrHidden, resp.StatusCode, wire.ErrorText(resp.Body))
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxListBytes))
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(body, reply); err != nil {
		return "", fmt.Errorf("%w: %w", frameworklist.ErrHidden, err)
	}
	return "", nil
}
