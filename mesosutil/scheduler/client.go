package scheduler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Client connects a scheduler to Mesos: call New, then Run once, and keep
// reading Events. Its methods are safe for concurrent use.
type Client struct {
	cfg       Config
	framework *mesos.FrameworkInfo // ID is set at each SUBSCRIBE
	detector  mesosutil.MasterDetector
	masters   *masters
	metrics   *metrics
	log       *slog.Logger

	events   chan Event
	started  atomic.Bool
	inFlight sync.WaitGroup // counts calls; Add only with mu held and current set
	teardown longlock.Mutex // held during Teardown

	mu          sync.Mutex
	frameworkID string
	current     *subscription // nil when not subscribed
	share       gaugeShare
	subscribed  bool // has ever been subscribed
	tornDown    teardownState
	lastLeader  string // endpoint of the last subscription
	lastErr     error
	since       time.Time
}

// teardownState distinguishes a framework that this client removed from one
// that is gone for another reason.
type teardownState int

const (
	teardownNone teardownState = iota
	teardownSent               // outcome not yet known
	teardownDone
)

// Status is the state of a client at one moment, for health pages.
type Status struct {
	Subscribed  bool
	FrameworkID string // "" until known
	MasterURL   string // of the last subscription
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
	if err := cfg.check(); err != nil {
		return nil, err
	}
	info, err := cfg.framework()
	if err != nil {
		return nil, err
	}
	detector, scheme, err := cfg.detector()
	if err != nil {
		return nil, err
	}
	http, err := wire.New(wire.Options{
		Timeout: cfg.CallTimeout, TLS: cfg.TLS, Dialer: cfg.Dialer, Codec: cfg.Codec, Credentials: cfg.Credentials,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	metrics, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, fmt.Errorf("%w: metrics: %w", ErrConfig, err)
	}
	d := &Client{
		cfg: cfg, framework: info, detector: detector, metrics: metrics,
		masters: &masters{http, scheme, cfg.Credentials.Secret() != ""},
		log:     cfg.Logger.With("component", "mesos"),
		events:  make(chan Event, cfg.Buffer),
		since:   time.Now(),
	}
	if info.ID != nil {
		d.frameworkID = info.ID.Value
	}
	return d, nil
}

// Events returns all events in the order in which the master sent them. While
// nobody receives, the client stops reading, and the silence does not count as
// missed heartbeats. The channel is closed when Run returns.
func (d *Client) Events() <-chan Event { return d.events }

// Status returns the current state.
func (d *Client) Status() Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Status{
		Subscribed: d.live() != nil, FrameworkID: d.frameworkID,
		MasterURL: baseURL(d.lastLeader), Since: d.since, Err: d.lastErr,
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
func (d *Client) Run(ctx context.Context) error {
	if !d.started.CompareAndSwap(false, true) {
		return ErrUsed
	}
	defer d.stop()
	backoff := retry.Backoff{Min: d.cfg.BackoffMin, Max: d.cfg.BackoffMax}
	lastLogged := "" // a repeat of this error is logged at debug level
	for {
		began := time.Now()
		wasSubscribed, err := d.round(ctx)
		switch done, end := d.finished(ctx, err); {
		case done:
			return end
		case wasSubscribed && time.Since(began) > d.cfg.BackoffMax:
			backoff.Reset() // the subscription was stable, so start over with a short delay
		}
		d.fail(err)
		level := slog.LevelWarn
		if !wasSubscribed && err.Error() == lastLogged {
			level = slog.LevelDebug
		}
		lastLogged = err.Error()
		d.log.Log(ctx, level, "not subscribed to Mesos, retrying", "err", err, "attempt", backoff.Attempt+1)
		if wasSubscribed && !d.deliver(ctx, EventDisconnected{Err: err}) {
			return ctx.Err()
		}
		backoff.Wait(ctx)
	}
}

// finished reports whether err, which ended a round, also ends Run.
func (d *Client) finished(ctx context.Context, err error) (done bool, end error) {
	d.teardown.Lock() // wait for a concurrent Teardown, whose outcome decides the result
	defer d.teardown.Unlock()
	d.mu.Lock()
	tornDown := d.tornDown
	d.mu.Unlock()
	removalWanted := tornDown == teardownSent || frameworklist.IsForTeardown(ctx)
	switch {
	case tornDown == teardownDone, removalWanted && errors.Is(err, ErrFrameworkRemoved):
		return true, nil
	case ctx.Err() != nil:
		return true, ctx.Err()
	case terminal(err):
		d.fail(err)
		d.log.Error("stopping the Mesos client", "err", err)
		return true, err
	}
	return false, nil
}

func (d *Client) fail(err error) {
	d.metrics.subscriptions.WithLabelValues("failed").Inc()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastErr = err
}

// stop runs after the last round. The subscription is gone, so no call can
// begin, and those in flight are canceled with Run's context.
func (d *Client) stop() {
	d.inFlight.Wait()
	d.masters.http.Close()
	close(d.events)
}

// round tries each master once. When it finds the leading master, it subscribes
// and blocks until the subscription ends.
func (d *Client) round(ctx context.Context) (subscribed bool, err error) {
	masters, err := d.detector.Detect(ctx, nil)
	if err != nil {
		return false, fmt.Errorf("finding the Mesos masters: %w", err)
	}
	var failures []error
	for _, endpoint := range d.endpoints(masters) {
		s, err := d.subscribe(ctx, endpoint)
		if err == nil {
			return d.follow(ctx, s, masters)
		}
		failures = append(failures, err)
		if (terminal(err) && !errors.Is(err, frameworklist.ErrOtherMesos)) || ctx.Err() != nil {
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
func (d *Client) endpoints(masters []string) []string {
	var out []string
	d.mu.Lock()
	last := d.lastLeader
	d.mu.Unlock()
	if d.cfg.Detector == nil && last != "" {
		out = append(out, last)
	}
	for _, m := range masters {
		if e := d.masters.endpoint(m); !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	return out
}

// gate asks the caller's Gate whether this scheduler may (still) subscribe.
func (d *Client) gate(ctx context.Context) error {
	if err := d.cfg.Gate(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrGate, err)
	}
	return nil
}

// gateAt is gate for a SUBSCRIBE at endpoint, to which the chosen master may have redirected.
func (d *Client) gateAt(ctx context.Context, chosen, endpoint string) error {
	var silent error
	leader := func() (name string, _ error) {
		limited, cancel := context.WithTimeoutCause(ctx, d.cfg.CallTimeout, errNoAnswer)
		defer cancel()
		if name = d.masters.leader(limited, endpoint); name != "" {
			return name, nil
		}
		name, err := d.masters.probe(limited, endpoint, d.cfg.Credentials) // to tell an outage from a proxy
		if !answered(err) {
			silent = fmt.Errorf("subscribing at %s: %w", baseURL(endpoint), err)
		}
		return name, silent
	}
	err := d.gate(frameworklist.WithTarget(ctx, frameworklist.Target{URL: baseURL(chosen), Leader: leader}))
	if silent != nil {
		return silent
	}
	return err
}

// deliver sends an event to the reader of Events. It returns false if ctx is done first.
func (d *Client) deliver(ctx context.Context, ev Event) bool {
	select {
	case d.events <- ev:
		return true
	case <-ctx.Done():
		return false
	}
}

// live returns the current subscription, unless it is ending: after Teardown,
// at the end of Run, or because the master is silent or has been replaced. The
// caller holds mu.
func (d *Client) live() *subscription {
	if d.current != nil && d.current.ctx.Err() == nil {
		return d.current
	}
	return nil
}
