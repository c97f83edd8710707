package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/gogo/protobuf/proto"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler/calls"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

const (
	maxRedirects     = 5
	defaultHeartbeat = 15 * time.Second // Mesos' DEFAULT_HEARTBEAT_INTERVAL
	maxHeartbeat     = time.Hour
)

var (
	errStreamEnded = errors.New("the mesos master closed the event stream")
	errTornDown    = errors.New("the framework was torn down")
	errNoAnswer    = errors.New("no response within the call timeout")
)

// subscription is one event stream and the offers received on it.
type subscription struct {
	ctx      context.Context // the stream's context, a child of run
	cancel   context.CancelCauseFunc
	run      context.Context // Run's context; calls may outlive the stream, but not Run
	endpoint string
	streamID string
	body     io.ReadCloser
	watchdog *time.Timer
	offers   map[string]offerUse // outstanding offers; guarded by Client.mu
}

// offerUse is the state of an outstanding offer.
type offerUse int

const (
	offerUnknown offerUse = iota // rescinded, used, or from another subscription
	offerHeld
	offerInCall // used by a call in flight
)

func (s *subscription) close() {
	s.watchdog.Stop()
	s.cancel(errStreamEnded)
	if s.body != nil {
		_ = s.body.Close()
	}
}

// cause returns why the stream ended. If the client canceled it, that reason takes
// precedence over the resulting "context canceled".
func (s *subscription) cause(err error) error {
	if why := context.Cause(s.ctx); why != nil {
		return why
	}
	if errors.Is(err, io.EOF) {
		return errStreamEnded
	}
	return err
}

// subscribe opens a stream at endpoint, following redirects.
func (d *Client) subscribe(ctx context.Context, endpoint string) (*subscription, error) {
	labels, err := d.labels(ctx, endpoint)
	if err != nil {
		err = fmt.Errorf("subscribing at %s: %w", baseURL(endpoint), err)
		if terminal(err) { // what the hook has found means nothing if the gate keeps this client away from that Mesos
			return nil, cmp.Or(d.gateAt(ctx, endpoint, endpoint), err)
		}
		return nil, cmp.Or(d.gate(ctx), err)
	}
	call := d.subscribeCall()
	addLabels(call.Subscribe.FrameworkInfo, labels)
	chosen := endpoint
	for range maxRedirects + 1 {
		if err := d.gateAt(ctx, chosen, endpoint); err != nil {
			return nil, err
		}
		s, next, err := d.subscribeAt(ctx, endpoint, call)
		if err != nil {
			return nil, fmt.Errorf("subscribing at %s: %w", baseURL(endpoint), err)
		}
		if s != nil {
			return s, nil
		}
		d.log.Debug("redirected", "from", baseURL(endpoint), "to", baseURL(next))
		endpoint = next
	}
	return nil, fmt.Errorf("%w: redirected more than %d times, last to %s", ErrNoLeadingMaster, maxRedirects, baseURL(endpoint))
}

// subscribeAt sends one SUBSCRIBE. It returns a subscription, the endpoint of a
// redirect, or an error.
func (d *Client) subscribeAt(ctx context.Context, endpoint string, call *scheduler.Call) (*subscription, string, error) {
	s := &subscription{run: ctx, endpoint: endpoint, offers: map[string]offerUse{}}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.watchdog = time.AfterFunc(d.cfg.CallTimeout, func() { s.cancel(errNoAnswer) })
	req, err := d.masters.request(s.ctx, endpoint, "", call)
	if err != nil {
		s.close()
		return nil, "", err
	}
	resp, err := d.masters.http.Do(req) //nolint:bodyclose // subscription.close closes it
	if err != nil {
		defer s.close()
		return nil, "", s.cause(err)
	}
	s.body = resp.Body
	if resp.StatusCode == http.StatusOK {
		if s.streamID, err = d.masters.checkStream(resp); err == nil {
			return s, "", nil
		}
		s.close()
		return nil, "", err
	}
	defer s.close()
	if resp.StatusCode == http.StatusTemporaryRedirect {
		next, err := d.masters.redirect(resp)
		return nil, next, err
	}
	return nil, "", refusal(resp)
}

// subscribeCall sets the framework ID in both the call and the FrameworkInfo, regardless
// of the failover timeout (mesos-go's controller omits the ID if the timeout is 0).
func (d *Client) subscribeCall() *scheduler.Call {
	info := proto.Clone(d.framework).(*mesos.FrameworkInfo)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.frameworkID != "" {
		info.ID = &mesos.FrameworkID{Value: d.frameworkID}
	}
	call := calls.Subscribe(info)
	if d.cfg.Suppressed {
		call.Subscribe.SuppressedRoles = info.Roles
		if len(info.Roles) == 0 { // without MULTI_ROLE
			call.Subscribe.SuppressedRoles = []string{info.GetRole()}
		}
	}
	return call
}

// follow reads the stream until it ends.
func (d *Client) follow(ctx context.Context, s *subscription, masters []string) (subscribed bool, err error) {
	defer s.close()
	defer d.disconnected(s)
	changed := make(chan struct{})
	go func() {
		defer close(changed)
		d.watchMasters(s, masters)
	}()
	defer func() { s.cancel(errStreamEnded); <-changed }()

	decode := d.decoder(wire.NewRecordReader(s.body, d.cfg.MaxRecordBytes))
	silence := d.cfg.CallTimeout
	for {
		// The watchdog runs only while the client waits for the master, not
		// while it waits for the reader of Events.
		s.watchdog.Reset(silence)
		ev := new(scheduler.Event)
		err := decode(ev)
		s.watchdog.Stop()
		if err != nil {
			return subscribed, s.cause(err)
		}
		d.metrics.events.WithLabelValues(ev.Type.String()).Inc()
		if ev.Type == scheduler.Event_SUBSCRIBED && !subscribed {
			if silence, err = d.subscribedTo(ctx, s, ev.Subscribed); err != nil {
				return false, err
			}
			subscribed = true
			continue
		}
		if err := d.handle(s, ev, subscribed); err != nil {
			return subscribed, err
		}
	}
}

// watchMasters ends the stream when the detector reports another leader.
func (d *Client) watchMasters(s *subscription, masters []string) {
	backoff := retry.Backoff{Min: d.cfg.BackoffMin, Max: d.cfg.BackoffMax}
	for s.ctx.Err() == nil {
		now, err := d.detector.Detect(s.ctx, masters)
		switch {
		case err != nil, len(now) == 0:
			backoff.Wait(s.ctx)
		case now[0] == masters[0]:
			masters = slices.Clone(now)
			backoff.Reset()
			backoff.Wait(s.ctx) // avoids a busy loop if the detector does not block
		default:
			s.cancel(fmt.Errorf("%w: %s", ErrMasterChanged, now[0]))
			return
		}
	}
}

// subscribedTo makes s the current subscription and reports it. It returns how
// long the master may be silent.
func (d *Client) subscribedTo(ctx context.Context, s *subscription, sub *scheduler.Event_Subscribed) (time.Duration, error) {
	if sub == nil || sub.FrameworkID == nil || sub.FrameworkID.Value == "" {
		return 0, errors.New("SUBSCRIBED without a framework id")
	}
	// The SUBSCRIBE may have been queued for seconds, and this node may have
	// lost leadership meanwhile.
	if err := d.gate(ctx); err != nil {
		return 0, err
	}
	id, interval := sub.FrameworkID.Value, heartbeat(sub.HeartbeatIntervalSeconds)
	d.mu.Lock()
	if d.frameworkID != "" && d.frameworkID != id {
		d.mu.Unlock()
		return 0, fmt.Errorf("%w: the master returned id %s instead of %s", ErrFrameworkRemoved, id, d.frameworkID)
	}
	again, tornDown := d.subscribed, d.tornDown
	d.frameworkID, d.current, d.subscribed, d.lastLeader = id, s, true, s.endpoint
	d.lastErr, d.since = nil, time.Now()
	d.updateGauges()
	d.mu.Unlock()
	d.metrics.subscriptions.WithLabelValues("subscribed").Inc()
	d.log.Debug("subscribed to Mesos", "framework", id, "master", baseURL(s.endpoint), "again", again)
	if tornDown == teardownSent { // the call was lost, or the master has forgotten the framework since
		return 0, d.Teardown(ctx)
	}
	event := EventSubscribed{
		FrameworkID: id, Master: sub.MasterInfo, MasterURL: baseURL(s.endpoint),
		HeartbeatInterval: interval, Resubscribed: again,
	}
	if !d.deliver(s.ctx, event) {
		return 0, s.cause(nil)
	}
	d.watchHeartbeats(s)
	return time.Duration(d.cfg.HeartbeatMisses) * interval, nil
}

// watchHeartbeats makes the watchdog report missed heartbeats from now on.
func (d *Client) watchHeartbeats(s *subscription) {
	s.watchdog.Stop()
	s.watchdog = time.AfterFunc(time.Hour, func() { s.cancel(ErrHeartbeatMissed) })
}

func heartbeat(seconds *float64) time.Duration {
	if seconds == nil || !(*seconds > 0) {
		return defaultHeartbeat
	}
	if *seconds > maxHeartbeat.Seconds() {
		return maxHeartbeat
	}
	return max(time.Duration(*seconds*float64(time.Second)), time.Millisecond)
}

func (d *Client) disconnected(s *subscription) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current == s {
		d.current, d.since = nil, time.Now()
		d.updateGauges()
	}
}

// handle processes every event except the SUBSCRIBED that opens the stream.
func (d *Client) handle(s *subscription, ev *scheduler.Event, subscribed bool) error {
	switch ev.Type {
	case scheduler.Event_HEARTBEAT:
		return nil
	case scheduler.Event_ERROR:
		return d.handleError(s, ev.Error, subscribed)
	}
	out := eventOf(ev)
	if out == nil {
		d.log.Debug("event ignored", "type", ev.Type.String())
		return nil
	}
	d.track(s, out)
	// A subscription that has ended, for example after Teardown, does not wait
	// for a reader that may be gone.
	if !d.deliver(s.ctx, out) {
		return s.cause(nil)
	}
	return nil
}

func (d *Client) handleError(s *subscription, e *scheduler.Event_Error, subscribed bool) error {
	message := ""
	if e != nil {
		message = e.Message
	}
	if err := streamError(message, subscribed); err != nil {
		return err
	}
	if !subscribed {
		return fmt.Errorf("the mesos master reports: %s", message)
	}
	d.log.Warn("error event from Mesos", "message", message)
	if !d.deliver(s.ctx, EventError{Message: message}) {
		return s.cause(nil)
	}
	return nil // if the error is fatal, the master closes the stream
}

// track updates the set of held offers before the event is delivered.
func (d *Client) track(s *subscription, ev Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch ev := ev.(type) {
	case EventOffers:
		if len(s.offers) == 0 {
			s.offers = make(map[string]offerUse, len(ev.Offers))
		}
		for i := range ev.Offers {
			s.offers[ev.Offers[i].ID.Value] = offerHeld
		}
	case EventRescind:
		delete(s.offers, ev.OfferID)
	}
	d.updateGauges()
}
