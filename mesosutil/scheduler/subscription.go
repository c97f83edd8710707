package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/gogo/protobuf/proto"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler/calls"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// This file has the life of one subscription: sending SUBSCRIBE, reading the event stream, and noticing that the master
// has gone silent or has been replaced. Except for watchMasters and the watchdog's timer, all of it runs on the
// goroutine of Client.Run.

const (
	maxRedirects             = 5                // redirects that one request follows on its way to the leading master
	defaultHeartbeatInterval = 15 * time.Second // Mesos' DEFAULT_HEARTBEAT_INTERVAL, for a master that announces none
	maxHeartbeatInterval     = time.Hour        // caps the interval that a master announces
)

// Causes with which a subscription's context is canceled.
var (
	errStreamEnded = errors.New("the mesos master closed the event stream")
	errTornDown    = errors.New("the framework was torn down")
	errNoResponse  = errors.New("no response within the call timeout")
)

// subscription is one event stream and the offers received on it.
type subscription struct {
	ctx        context.Context // the stream's context, a child of runCtx
	cancel     context.CancelCauseFunc
	runCtx     context.Context       // Run's context; calls may outlive the stream, but not Run
	endpoint   string                // URL of the master's scheduler API
	streamID   string                // the Mesos-Stream-Id that every call must carry
	body       io.ReadCloser         // the event stream; nil until the master has responded
	watchdog   *time.Timer           // cancels ctx if the master is silent for too long
	maxSilence time.Duration         // how long that is
	offers     map[string]offerState // outstanding offers by ID; guarded by Client.mu
}

// offerState is the state of an outstanding offer.
type offerState int

const (
	offerUnknown offerState = iota // rescinded, used, or from another subscription
	offerHeld                      // available to a call
	offerInCall                    // used by a call in flight
)

// close ends the subscription, and closes its event stream.
func (s *subscription) close() {
	s.watchdog.Stop()
	s.cancel(errStreamEnded)
	if s.body != nil {
		_ = s.body.Close()
	}
}

// Read reads from the event stream. The watchdog runs only meanwhile, so neither a slow reader of Events nor a large
// event that is still arriving counts as silence.
func (s *subscription) Read(p []byte) (int, error) {
	s.watchdog.Reset(s.maxSilence)
	defer s.watchdog.Stop()
	return s.body.Read(p)
}

// cause returns why the stream ended. If the client canceled it, that reason takes
// precedence over the resulting "context canceled".
func (s *subscription) cause(err error) error { return wire.StreamError(s.ctx, err, errStreamEnded) }

// subscribe opens an event stream at endpoint, and follows redirects to the leading master. It consults the gate before
// each SUBSCRIBE. The subscription becomes current only when readEvents receives SUBSCRIBED.
func (c *Client) subscribe(ctx context.Context, endpoint string) (*subscription, error) {
	labels, err := c.labelsFromHook(ctx, endpoint)
	if err != nil {
		err = fmt.Errorf("subscribing at %s: %w", baseURL(endpoint), err)
		// The gate's error takes precedence: what the hook has found is irrelevant if this client must not subscribe there.
		if isTerminal(err) {
			return nil, cmp.Or(c.checkGateAt(ctx, endpoint, endpoint), err)
		}
		return nil, cmp.Or(c.checkGate(ctx), err)
	}
	call := c.subscribeCall()
	addLabels(call.Subscribe.FrameworkInfo, labels)
	chosen := endpoint
	for range maxRedirects + 1 {
		if err := c.checkGateAt(ctx, chosen, endpoint); err != nil {
			return nil, err
		}
		s, next, err := c.subscribeAt(ctx, endpoint, call)
		if err != nil {
			return nil, fmt.Errorf("subscribing at %s: %w", baseURL(endpoint), err)
		}
		if s != nil {
			return s, nil
		}
		c.log.Debug("redirected", "from", baseURL(endpoint), "to", baseURL(next))
		endpoint = next
	}
	return nil, fmt.Errorf("%w: redirected more than %d times, last to %s", ErrNoLeadingMaster, maxRedirects, baseURL(endpoint))
}

// subscribeAt sends one SUBSCRIBE. It returns a subscription, the endpoint of a
// redirect, or an error.
func (c *Client) subscribeAt(ctx context.Context, endpoint string, call *scheduler.Call) (*subscription, string, error) {
	s := &subscription{runCtx: ctx, endpoint: endpoint, offers: map[string]offerState{}}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.watchdog = time.AfterFunc(c.cfg.CallTimeout, func() { s.cancel(errNoResponse) })
	req, err := c.masters.request(s.ctx, endpoint, "", call)
	if err != nil {
		s.close()
		return nil, "", err
	}
	resp, err := c.masters.http.Do(req) //nolint:bodyclose // subscription.close closes it
	if err != nil {
		defer s.close()
		return nil, "", s.cause(err)
	}
	s.body = resp.Body
	if resp.StatusCode == http.StatusOK {
		if s.streamID, err = c.masters.checkStream(resp); err == nil {
			return s, "", nil
		}
		s.close()
		return nil, "", err
	}
	defer s.close()
	if resp.StatusCode == http.StatusTemporaryRedirect {
		next, err := c.masters.redirect(resp)
		return nil, next, err
	}
	return nil, "", errorFromResponse(resp)
}

// subscribeCall builds the SUBSCRIBE call. If the framework ID is known, it is set in both the call and the
// FrameworkInfo, regardless of the failover timeout. (mesos-go's controller omits the ID if the timeout is 0.)
func (c *Client) subscribeCall() *scheduler.Call {
	info := proto.Clone(c.framework).(*mesos.FrameworkInfo)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.frameworkID != "" {
		info.ID = &mesos.FrameworkID{Value: c.frameworkID}
	}
	call := calls.Subscribe(info)
	if c.cfg.Suppressed {
		call.Subscribe.SuppressedRoles = info.Roles
		if len(info.Roles) == 0 { // without MULTI_ROLE
			call.Subscribe.SuppressedRoles = []string{info.GetRole()}
		}
	}
	return call
}

// readEvents handles the events of s until the stream ends, and then closes s. masters is the detector's result that
// led to s. subscribed reports whether the subscription was established, and err is why the stream ended.
func (c *Client) readEvents(ctx context.Context, s *subscription, masters []string) (subscribed bool, err error) {
	defer s.close()
	defer c.markDisconnected(s)
	var watcher sync.WaitGroup
	watcher.Go(func() { c.watchMasters(s, masters) })
	defer watcher.Wait()
	defer s.cancel(errStreamEnded)

	s.maxSilence = c.cfg.CallTimeout // until SUBSCRIBED announces the heartbeat interval
	decode := c.decoder(wire.NewRecordReader(s, c.cfg.MaxRecordBytes))
	for {
		ev := new(scheduler.Event)
		err := decode(ev)
		if err != nil {
			return subscribed, s.cause(err)
		}
		c.metrics.events.WithLabelValues(ev.Type.String()).Inc()
		if ev.Type == scheduler.Event_SUBSCRIBED && !subscribed {
			if s.maxSilence, err = c.handleSubscribed(ctx, s, ev.Subscribed); err != nil {
				return false, err
			}
			subscribed = true
			continue
		}
		if err := c.handleEvent(s, ev, subscribed); err != nil {
			return subscribed, err
		}
	}
}

// watchMasters cancels s when the detector reports a leader other than masters[0]. It runs on its own goroutine until s
// ends.
func (c *Client) watchMasters(s *subscription, masters []string) {
	backoff := retry.Backoff{Min: c.cfg.BackoffMin, Max: c.cfg.BackoffMax}
	for s.ctx.Err() == nil {
		latest, err := c.detector.Detect(s.ctx, masters)
		switch {
		case err != nil, len(latest) == 0:
			backoff.Wait(s.ctx)
		case latest[0] == masters[0]:
			masters = slices.Clone(latest)
			backoff.Reset()
			backoff.Wait(s.ctx) // avoids a busy loop if the detector does not block
		default:
			s.cancel(fmt.Errorf("%w: %s", ErrMasterChanged, latest[0]))
			return
		}
	}
}

// handleSubscribed processes the SUBSCRIBED event: it makes s the current subscription, and delivers EventSubscribed.
// It returns how long the master may be silent from now on. If an earlier TEARDOWN has an unknown outcome, it repeats
// that call instead of delivering the event.
func (c *Client) handleSubscribed(ctx context.Context, s *subscription, sub *scheduler.Event_Subscribed) (time.Duration, error) {
	if sub.GetFrameworkID().GetValue() == "" {
		return 0, errors.New("SUBSCRIBED without a framework id")
	}
	// The SUBSCRIBE may have been queued for seconds, and this node may have
	// lost leadership meanwhile.
	if err := c.checkGate(ctx); err != nil {
		return 0, err
	}
	id := sub.FrameworkID.Value
	interval := heartbeatInterval(sub.HeartbeatIntervalSeconds)
	c.mu.Lock()
	if c.frameworkID != "" && c.frameworkID != id {
		c.mu.Unlock()
		return 0, fmt.Errorf("%w: the master returned id %s instead of %s", ErrFrameworkRemoved, id, c.frameworkID)
	}
	resubscribed, teardown := c.everSubscribed, c.teardown
	c.frameworkID = id
	c.current = s
	c.everSubscribed = true
	c.lastLeader = s.endpoint
	c.lastErr = nil
	c.since = time.Now()
	c.updateGauges()
	c.mu.Unlock()
	c.metrics.subscriptions.WithLabelValues("subscribed").Inc()
	c.log.Debug("subscribed to Mesos", "framework", id, "master", baseURL(s.endpoint), "again", resubscribed)
	if teardown == teardownSent { // the call was lost, or the master has forgotten the framework since
		return 0, c.Teardown(ctx)
	}
	event := EventSubscribed{
		FrameworkID: id, Master: sub.MasterInfo, MasterURL: baseURL(s.endpoint),
		HeartbeatInterval: interval, Resubscribed: resubscribed,
	}
	if !c.deliver(s.ctx, event) {
		return 0, s.cause(nil)
	}
	c.watchHeartbeats(s)
	return time.Duration(c.cfg.HeartbeatMisses) * interval, nil
}

// watchHeartbeats replaces the watchdog of s with one that reports ErrHeartbeatMissed. The initial duration is a
// placeholder, because Read resets the timer.
func (c *Client) watchHeartbeats(s *subscription) {
	s.watchdog.Stop()
	s.watchdog = time.AfterFunc(time.Hour, func() { s.cancel(ErrHeartbeatMissed) })
}

// heartbeatInterval converts the interval that the master has announced to a duration between a millisecond and
// maxHeartbeatInterval. It returns defaultHeartbeatInterval if seconds is missing, NaN or not positive.
func heartbeatInterval(seconds *float64) time.Duration {
	if seconds == nil || !(*seconds > 0) {
		return defaultHeartbeatInterval
	}
	if *seconds > maxHeartbeatInterval.Seconds() {
		return maxHeartbeatInterval
	}
	return max(time.Duration(*seconds*float64(time.Second)), time.Millisecond)
}

// markDisconnected clears the current subscription if that is s.
func (c *Client) markDisconnected(s *subscription) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == s {
		c.current, c.since = nil, time.Now()
		c.updateGauges()
	}
}

// handleEvent processes every event except the SUBSCRIBED that opens the stream. An error ends the subscription.
func (c *Client) handleEvent(s *subscription, ev *scheduler.Event, subscribed bool) error {
	switch ev.Type {
	case scheduler.Event_HEARTBEAT:
		return nil
	case scheduler.Event_ERROR:
		return c.handleError(s, ev.Error, subscribed)
	}
	out := eventOf(ev)
	if out == nil {
		c.log.Debug("event ignored", "type", ev.Type.String())
		return nil
	}
	c.trackOffers(s, out)
	// A subscription that has ended, for example after Teardown, does not wait
	// for a reader that may be gone.
	if !c.deliver(s.ctx, out) {
		return s.cause(nil)
	}
	return nil
}

// handleError processes an ERROR event. An error that is terminal, or that arrives before SUBSCRIBED, ends the
// subscription. Any other is delivered as an EventError.
func (c *Client) handleError(s *subscription, e *scheduler.Event_Error, subscribed bool) error {
	message := e.GetMessage()
	if err := classifyErrorEvent(message, subscribed); err != nil {
		return err
	}
	if !subscribed {
		return fmt.Errorf("the mesos master reports: %s", message)
	}
	c.log.Warn("error event from Mesos", "message", message)
	if !c.deliver(s.ctx, EventError{Message: message}) {
		return s.cause(nil)
	}
	return nil // if the error is fatal, the master closes the stream
}

// trackOffers records the offers that ev makes or rescinds. It must run before ev is delivered, so that a call in
// reaction to ev finds its offers held.
func (c *Client) trackOffers(s *subscription, ev Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch ev := ev.(type) {
	case EventOffers:
		if len(s.offers) == 0 {
			s.offers = make(map[string]offerState, len(ev.Offers))
		}
		for i := range ev.Offers {
			s.offers[ev.Offers[i].ID.Value] = offerHeld
		}
	case EventRescind:
		delete(s.offers, ev.OfferID)
	}
	c.updateGauges()
}
