package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/executor/calls"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

const (
	executorPath = "/api/v1/executor"
	// maxRetryInterval caps the growing interval at which an unacknowledged update is sent again.
	maxRetryInterval = 10 * time.Minute
	// minBackoff is the base delay between attempts to reach an agent that does not respond.
	minBackoff = 20 * time.Millisecond
)

// Client connects an executor to its Mesos agent over the v1 executor API: call
// New, then Run once, and keep reading Events. Its methods are safe for
// concurrent use.
//
// It keeps every update until the agent has acknowledged it, and sends updates
// in the order in which they were queued. When a restarted agent comes back, the
// client resubscribes with the unacknowledged ones. Once an agent has
// acknowledged an update, it has it on disk and delivers it to the scheduler.
type Client struct {
	cfg        Config
	http       *wire.HTTP
	endpoint   string      // the URL of the executor API, without its scheme
	downgraded atomic.Bool // the latest subscription fell back to plain HTTP
	log        *slog.Logger
	events     chan Event
	started    atomic.Bool // Run has been called
	outbox     *outbox

	// mu guards the fields below.
	mu sync.Mutex
	// unackedTasks has the launched tasks for which no update has been acknowledged yet, by task ID. Each SUBSCRIBE
	// lists them.
	unackedTasks map[string]mesos.TaskInfo
	// agentID is empty until the first subscription.
	agentID string
	// subscriptionCtx is the context of the latest subscription, and ends with it. It is nil before the first one.
	subscriptionCtx context.Context
}

// New checks the configuration; nothing is sent before Run. Errors wrap
// ErrConfig.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults().withCallerRootCAs()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.unverified && cfg.Token != "" {
		cfg.Logger.Warn("the token is sent without verifying the agent's certificate; set " + sslPrefix + "VERIFY_SERVER_CERT")
	}
	transport, err := wire.New(wire.Options{Timeout: cfg.CallTimeout, TLS: cfg.TLS, Dialer: cfg.Dialer, Codec: cfg.Codec})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	endpoint := cfg.AgentEndpoint
	if cfg.AgentProcess != "" {
		endpoint += "/" + cfg.AgentProcess
	}
	return &Client{
		cfg: cfg, http: transport, endpoint: endpoint + executorPath,
		log:    cfg.Logger.With("component", "executor", "executor", cfg.ExecutorID),
		events: make(chan Event, 64), unackedTasks: map[string]mesos.TaskInfo{},
		outbox: newOutbox(cfg.MaxUnacknowledged, cfg.MaxUnacknowledgedBytes),
	}, nil
}

// Events returns all events in the order in which the agent sent them.
// Acknowledgements arrive on the same connection, so the reader of Events must
// not block in Update. The channel is closed when Run returns.
func (c *Client) Events() <-chan Event { return c.events }

// Run subscribes and, with Checkpoint, subscribes again whenever the
// subscription ends, until
//   - ctx is done: ctx.Err(),
//   - the agent has shut the executor down and ended the stream: nil,
//   - it cannot continue: ErrAgentLost, ErrUnknown, ErrRefused or
//     mesosutil.ErrUnauthorized.
//
// After Run has returned, no calls are in flight and none will be sent;
// unacknowledged updates are lost.
func (c *Client) Run(ctx context.Context) error {
	if !c.started.CompareAndSwap(false, true) {
		return ErrUsed
	}
	defer close(c.events)
	defer c.http.Close()
	defer c.outbox.close()
	lostAt := time.Now() // RecoveryTimeout counts from here, or from the end of the latest subscription
	for {
		s := &subscription{client: c}
		err := s.run(ctx)
		if s.subscribed {
			lostAt = time.Now()
		}
		// With canceledCtx, flush does not wait: it returns nil only if the outbox is empty.
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case s.shutdown && (!s.subscribed || c.outbox.flush(canceledCtx) == nil):
			return nil // nothing is left to send, or the agent accepts no more updates
		case errors.Is(err, ErrUnknown), errors.Is(err, ErrRefused), errors.Is(err, mesosutil.ErrUnauthorized):
			return err
		case !c.cfg.Checkpoint:
			return fmt.Errorf("%w, and the framework does not checkpoint: %w", ErrAgentLost, err)
		}
		c.log.Warn("not subscribed to the agent, retrying", "err", err)
		if s.subscribed && !c.deliver(ctx, Disconnected{Err: err}) {
			return ctx.Err()
		}
		remaining := c.cfg.RecoveryTimeout - time.Since(lostAt)
		if remaining <= 0 {
			return fmt.Errorf("%w: it did not come back within %v: %w", ErrAgentLost, c.cfg.RecoveryTimeout, err)
		}
		// A restarted agent kills the executors that have not subscribed again within SubscriptionBackoffMax, so stay
		// well below that limit.
		delay := minBackoff + rand.N(c.cfg.SubscriptionBackoffMax/4+1)
		retry.Sleep(ctx, min(delay, remaining))
	}
}

// canceledCtx is an already canceled context, for calls that must not block.
var canceledCtx = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// deliver sends ev to the reader of Events. It returns false if ctx is done first.
func (c *Client) deliver(ctx context.Context, ev Event) bool {
	select {
	case c.events <- ev:
		return true
	case <-ctx.Done():
		return false
	}
}

// Update queues a status for delivery to the agent. It blocks only while too
// many updates are unacknowledged. It fills in the UUID, source, executor and agent, and the
// timestamp if it is missing. Errors: ErrStatusSize, ErrDone, or ctx.Err().
func (c *Client) Update(ctx context.Context, s mesos.TaskStatus) error {
	id := uuid.New()
	s.UUID, s.Source = id[:], mesos.SOURCE_EXECUTOR.Enum()
	s.ExecutorID = &mesos.ExecutorID{Value: c.cfg.ExecutorID}
	if s.Timestamp == nil {
		s.Timestamp = new(float64(time.Now().UnixNano()) / 1e9)
	}
	c.mu.Lock()
	if c.agentID != "" {
		s.AgentID = &mesos.AgentID{Value: c.agentID}
	}
	c.mu.Unlock()
	size := s.Size()
	if size > MaxStatusBytes {
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrStatusSize, size, MaxStatusBytes)
	}
	return c.outbox.add(ctx, s, size)
}

// Flush waits until the agent has acknowledged all updates. Errors: ErrDone or
// ctx.Err().
func (c *Client) Flush(ctx context.Context) error { return c.outbox.flush(ctx) }

// Message sends data to the framework's scheduler once; Mesos does not
// guarantee delivery. Errors: *mesosutil.CallError, which wraps mesosutil.ErrNotSubscribed after Run has ended.
func (c *Client) Message(ctx context.Context, data []byte) error {
	c.mu.Lock()
	subscriptionCtx := c.subscriptionCtx
	c.mu.Unlock()
	if subscriptionCtx == nil || subscriptionCtx.Err() != nil {
		return &mesosutil.CallError{Call: "MESSAGE", Kind: mesosutil.ErrNotSubscribed}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(subscriptionCtx, cancel)()
	return c.call(ctx, calls.Message(data))
}

// call sends any call except SUBSCRIBE, and waits until the agent has accepted it. Every error is a
// *mesosutil.CallError.
func (c *Client) call(ctx context.Context, call *executor.Call) error {
	ctx, cancel := context.WithTimeout(ctx, mesossize.Timeout(c.cfg.CallTimeout, call.Size()))
	defer cancel()
	name := call.Type.String()
	resp, err := c.post(ctx, call)
	if errors.Is(err, wire.ErrTooLarge) {
		return &mesosutil.CallError{Call: name, Kind: mesosutil.ErrCallRejected, Err: err}
	}
	if err != nil {
		return &mesosutil.CallError{Call: name, Kind: mesosutil.ErrCallOutcomeUnknown, Err: err}
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusAccepted {
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, wire.MaxErrorText)) // so that the connection can be reused
		return nil
	}
	text := wire.ErrorText(resp.Body)
	return &mesosutil.CallError{Call: name, Kind: classifyResponse(resp.StatusCode, text), Status: resp.StatusCode, Detail: text}
}

// post sends a call and returns the agent's response. If Config.allowDowngrade is set, a SUBSCRIBE falls back to plain
// HTTP when the TLS handshake fails, and later calls use the same scheme as that SUBSCRIBE. Each subscription tries TLS
// first, because the agent may have restarted with TLS enabled.
func (c *Client) post(ctx context.Context, call *executor.Call) (*http.Response, error) {
	if !c.cfg.allowDowngrade || call.Type != executor.Call_SUBSCRIBE {
		return c.postOnce(ctx, call)
	}
	c.downgraded.Store(false)
	var agentLacksTLS atomic.Bool
	resp, err := c.postOnce(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		// An invalid certificate must not cause a downgrade, which would send the token in the clear.
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
			agentLacksTLS.Store(err != nil && !errors.Is(err, errCertificate))
		},
	}), call)
	if err == nil || !agentLacksTLS.Load() {
		return resp, err
	}
	c.log.Warn("the agent does not support TLS, falling back to plain HTTP", "err", err)
	c.downgraded.Store(true)
	return c.postOnce(ctx, call)
}

// postOnce fills in the call's framework and executor IDs, and sends it in one HTTP request with the current scheme.
func (c *Client) postOnce(ctx context.Context, call *executor.Call) (*http.Response, error) {
	scheme := "https://"
	if c.cfg.TLS == nil || c.downgraded.Load() {
		scheme = "http://"
	}
	call.FrameworkID.Value, call.ExecutorID.Value = c.cfg.FrameworkID, c.cfg.ExecutorID
	req, err := c.http.Request(ctx, scheme+c.endpoint, call)
	if err != nil {
		return nil, err
	}
	if c.cfg.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	return c.http.Do(req)
}

// Event is what Client.Events delivers: one of the types below.
type Event interface{ executorEvent() }

type (
	// Subscribed starts a subscription.
	Subscribed struct {
		Executor  mesos.ExecutorInfo
		Framework mesos.FrameworkInfo
		Agent     mesos.AgentInfo
		// Resubscribed is false only for the first subscription.
		Resubscribed bool
	}
	// Disconnected reports that the subscription was lost. The client is trying to resubscribe.
	Disconnected struct{ Err error }
	// Launch asks for a task to be started. Every task must reach a terminal
	// update. The same task may arrive twice.
	Launch struct{ Task mesos.TaskInfo }
	// Kill asks for a task to be killed. Policy, if set, overrides the kill policy
	// of the task and of any earlier Kill.
	Kill struct {
		TaskID string
		Policy *mesos.KillPolicy
	}
	// Message is data from the scheduler, opaque to Mesos.
	Message struct{ Data []byte }
	// Shutdown asks the executor to kill all its tasks and exit, within
	// Config.ShutdownGracePeriod. It may arrive more than once.
	Shutdown struct{}
)

func (Subscribed) executorEvent()   {}
func (Disconnected) executorEvent() {}
func (Launch) executorEvent()       {}
func (Kill) executorEvent()         {}
func (Message) executorEvent()      {}
func (Shutdown) executorEvent()     {}
