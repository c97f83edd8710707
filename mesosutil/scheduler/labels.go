package scheduler

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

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
	return hook(ctx, frameworklist.Master{
		Viewer: frameworklist.Viewer{URL: baseURL(endpoint), Principal: d.cfg.Credentials.Principal(), Secret: d.cfg.Credentials.Secret()},
		List: func(ctx context.Context) (map[string]frameworklist.Framework, error) {
			return d.frameworks(ctx, endpoint)
		},
	})
}

// addLabels appends labels to those that the program has set.
func addLabels(info *mesos.FrameworkInfo, labels []frameworklist.Label) {
	for _, l := range labels {
		info.Labels = &mesos.Labels{Labels: append(info.Labels.GetLabels(), mesos.Label{Key: l.Key, Value: &l.Value})}
	}
}

// frameworks lists the frameworks of the leading master, following redirects from endpoint.
func (d *Client) frameworks(ctx context.Context, endpoint string) (map[string]frameworklist.Framework, error) {
	for range maxRedirects + 1 {
		var reply frameworklist.Reply
		next, err := d.frameworksAt(ctx, endpoint, &reply)
		if err != nil {
			return nil, err
		}
		if next == "" {
			return reply.ByID(), nil
		}
		endpoint = next
	}
	return nil, fmt.Errorf("%w: redirected more than %d times, last to %s", ErrNoLeadingMaster, maxRedirects, baseURL(endpoint))
}

// frameworksAt asks one master. It fills reply, or returns the endpoint of a redirect.
func (d *Client) frameworksAt(ctx context.Context, endpoint string, reply *frameworklist.Reply) (next string, _ error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, baseURL(endpoint)+"/api/v1", strings.NewReader(frameworklist.Call))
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
