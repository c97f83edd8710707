package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Client connects a scheduler to Mesos: call New, then Run once, and keep
// reading Events. Its methods are safe for concurrent use.
type Client struct {
	cfg       Config
	framework *mesos.FrameworkInfo // never modified; each SUBSCRIBE sets the ID in a copy
	detector  mesosutil.MasterDetector
	masters   *masterClient
	metrics   *metrics
	log       *slog.Logger

	events  chan Event
	started atomic.Bool // Run has been called
	asking  atomic.Bool // readJSON is waiting for a master that is up
	// inFlight counts the calls between beginCall and the end of finishCall. Add is called only with mu held and an
	// active subscription, so it cannot race with the Wait in stop.
	inFlight sync.WaitGroup
	// teardownMu is held for the whole of Teardown, so that Run can wait for its outcome. It is acquired before mu.
	teardownMu syncutil.Mutex

	// mu guards the fields below, and the offers of each subscription.
	mu             sync.Mutex
	frameworkID    string        // "" until known; never changes afterwards
	current        *subscription // nil when not subscribed
	gauges         gaugeShare    // this client's contribution to the shared gauges
	everSubscribed bool          // some subscription has succeeded
	teardown       teardownState
	lastLeader     string    // endpoint of the last subscription
	lastErr        error     // reported as Status.Err
	since          time.Time // reported as Status.Since
}

// teardownState distinguishes a framework that this client removed from one
// that is gone for another reason.
type teardownState int

const (
	teardownNone teardownState = iota // no TEARDOWN can have taken effect
	teardownSent                      // a TEARDOWN was sent, but its outcome is unknown
	teardownDone                      // the master has accepted a TEARDOWN
)

// Status is the state of a client at one moment, for health pages.
type Status struct {
	Subscribed  bool
	FrameworkID string // "" until known
	MasterURL   string // the master of the last subscription
	// Since is when Subscribed last changed.
	Since time.Time
	// Err is why there is no subscription. It is nil during a subscription and
	// before the first attempt has failed.
	Err error
}

// New checks the configuration; nothing is sent before Run. Errors wrap
// ErrConfig.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	info, err := cfg.frameworkInfo()
	if err != nil {
		return nil, err
	}
	detector, scheme, err := cfg.newDetector()
	if err != nil {
		return nil, err
	}
	transport, err := wire.New(wire.Options{
		Timeout: cfg.CallTimeout, TLS: cfg.TLS, Dialer: cfg.Dialer, Codec: cfg.Codec, Credentials: cfg.Credentials,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	clientMetrics, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, fmt.Errorf("%w: metrics: %w", ErrConfig, err)
	}
	c := &Client{
		cfg: cfg, framework: info, detector: detector, metrics: clientMetrics,
		masters: &masterClient{transport, scheme, cfg.Credentials.Secret() != ""},
		log:     cfg.Logger.With("component", "mesos"),
		events:  make(chan Event, cfg.Buffer),
		since:   time.Now(),
	}
	if info.ID != nil {
		c.frameworkID = info.ID.Value
	}
	return c, nil
}

// Events returns all events in the order in which the master sent them. While
// nobody receives, the client stops reading, and the silence does not count as
// missed heartbeats. The channel is closed when Run returns.
func (c *Client) Events() <-chan Event { return c.events }

// Status returns the current state.
func (c *Client) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Status{
		Subscribed: c.activeSubscription() != nil, FrameworkID: c.frameworkID,
		MasterURL: baseURL(c.lastLeader), Since: c.since, Err: c.lastErr,
	}
}

// Run subscribes, and subscribes again with back-off whenever the subscription
// ends, until
//   - ctx is done: ctx.Err(); the connection is closed at once, and Mesos keeps the
//     framework and its tasks for the failover timeout,
//   - Teardown has removed the framework: nil,
//   - it must not or cannot continue: ErrFailedOver, ErrFrameworkRemoved,
//     ErrUnauthorized, ErrRefused or ErrGate.
//
// After Run has returned, no calls are in flight and none will be sent.
func (c *Client) Run(ctx context.Context) error {
	if !c.started.CompareAndSwap(false, true) {
		return ErrUsed
	}
	defer c.stop()
	backoff := retry.Backoff{Min: c.cfg.BackoffMin, Max: c.cfg.BackoffMax}
	lastLogged := "" // a repeat of this error is logged at debug level
	for {
		began := time.Now()
		wasSubscribed, err := c.subscribeAndServe(ctx)
		switch done, result := c.shouldStop(ctx, err); {
		case done:
			return result
		case wasSubscribed && time.Since(began) > c.cfg.BackoffMax:
			backoff.Reset() // the subscription was stable, so start over with a short delay
		}
		c.recordFailure(err)
		level := slog.LevelWarn
		if !wasSubscribed && err.Error() == lastLogged {
			level = slog.LevelDebug
		}
		lastLogged = err.Error()
		c.log.Log(ctx, level, "not subscribed to Mesos, retrying", "err", err, "attempt", backoff.Attempt+1)
		if wasSubscribed && !c.deliver(ctx, EventDisconnected{Err: err}) {
			return ctx.Err()
		}
		backoff.Wait(ctx)
	}
}

// shouldStop reports whether Run must return after subscribeAndServe has returned err, and with which result. The
// removal of the framework is a success if this client was meant to tear it down.
func (c *Client) shouldStop(ctx context.Context, err error) (done bool, result error) {
	c.teardownMu.Lock() // wait for a concurrent Teardown, whose outcome decides the result
	defer c.teardownMu.Unlock()
	c.mu.Lock()
	teardown := c.teardown
	c.mu.Unlock()
	removalWanted := teardown == teardownSent || mesosapi.IsForTeardown(ctx)
	switch {
	case teardown == teardownDone:
		return true, nil
	case removalWanted && errors.Is(err, ErrFrameworkRemoved):
		return true, nil
	case ctx.Err() != nil:
		return true, ctx.Err()
	case isTerminal(err):
		c.recordFailure(err)
		c.log.Error("stopping the Mesos client", "err", err)
		return true, err
	}
	return false, nil
}

// recordFailure counts a failed or lost subscription, and stores err for Status.
func (c *Client) recordFailure(err error) {
	c.metrics.subscriptions.WithLabelValues("failed").Inc()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastErr = err
}

// stop releases the client's resources when Run returns. The subscription is gone by then, so no call can begin. stop
// waits for the calls in flight, which end with Run's context or with their timeout.
func (c *Client) stop() {
	c.inFlight.Wait()
	c.masters.http.Close()
	close(c.events)
}

// subscribeAndServe tries each master once. When one accepts the SUBSCRIBE, it handles events until the stream ends.
// subscribed reports whether the subscription was established, and err is why it failed or ended.
func (c *Client) subscribeAndServe(ctx context.Context) (subscribed bool, err error) {
	masters, err := c.detector.Detect(ctx, nil)
	if err != nil {
		return false, fmt.Errorf("finding the Mesos masters: %w", err)
	}
	var failures []error
	for _, endpoint := range c.endpoints(masters) {
		s, err := c.subscribe(ctx, endpoint)
		if err == nil {
			return c.readEvents(ctx, s, masters)
		}
		failures = append(failures, err)
		// With ErrOtherMesos, CheckTarget has rejected only this master, so the remaining ones are still worth trying.
		if (isTerminal(err) && !errors.Is(err, ErrOtherMesos)) || ctx.Err() != nil {
			break
		}
	}
	if len(failures) == 0 {
		return false, fmt.Errorf("%w: none are known", ErrNoLeadingMaster)
	}
	return false, errors.Join(failures...)
}

// endpoints returns the masters' URLs in the order to try them. With a fixed list, the
// last known leader comes first, which saves a redirect. A detector's order is kept.
func (c *Client) endpoints(masters []string) []string {
	var out []string
	c.mu.Lock()
	last := c.lastLeader
	c.mu.Unlock()
	if c.cfg.Detector == nil && last != "" {
		out = append(out, last)
	}
	for _, m := range masters {
		if e := c.masters.endpoint(m); !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	return out
}

// checkGate asks Config.Gate whether this scheduler may subscribe, or stay subscribed. The error wraps ErrGate.
func (c *Client) checkGate(ctx context.Context) error {
	if err := c.cfg.Gate(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrGate, err)
	}
	return nil
}

// checkGateAt is checkGate for a SUBSCRIBE that is about to be sent to endpoint. chosen is the endpoint that the client
// picked, which differs from endpoint after a redirect.
//
// It first calls Config.CheckTarget, which can ask which master leads there. If no
// leading master responds to that question, checkGateAt returns the failure instead of the gate's verdict, so that an
// outage leads to a retry rather than to ErrGate.
func (c *Client) checkGateAt(ctx context.Context, chosen, endpoint string) error {
	if c.cfg.CheckTarget == nil {
		return c.checkGate(ctx)
	}
	var probeErr error
	findLeader := func() (name string, _ error) {
		probeCtx, cancel := context.WithTimeoutCause(ctx, c.cfg.CallTimeout, errNoResponse)
		defer cancel()
		if name = c.masters.leaderAddr(probeCtx, endpoint); name != "" {
			return name, nil
		}
		name, err := c.masters.probe(probeCtx, endpoint, c.cfg.Credentials) // to tell an outage from a proxy
		if !isFromLeader(err) {
			probeErr = fmt.Errorf("subscribing at %s: %w", baseURL(endpoint), err)
		}
		return name, probeErr
	}
	if err := c.cfg.CheckTarget(ctx, Target{URL: baseURL(chosen), Leader: findLeader}); err != nil {
		return cmp.Or(probeErr, fmt.Errorf("%w: %w", ErrGate, err))
	}
	return c.checkGate(ctx)
}

// deliver sends an event to the reader of Events. It returns false if ctx is done first.
func (c *Client) deliver(ctx context.Context, ev Event) bool {
	select {
	case c.events <- ev:
		return true
	case <-ctx.Done():
		return false
	}
}

// activeSubscription returns the current subscription, or nil if there is none or it is ending: after Teardown, at the
// end of Run, or because the master is silent or has been replaced. The caller must hold c.mu.
func (c *Client) activeSubscription() *subscription {
	if c.current != nil && c.current.ctx.Err() == nil {
		return c.current
	}
	return nil
}
