package jobs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// waiter waits for drivers to end. Unless --timeout is set, it retries through an outage of any length, whereas the
// client alone gives up after its timeout. A waiter is not safe for concurrent use.
type waiter struct {
	client       *client.Client
	retryForever bool // --timeout is not set
	progress     progressPrinter
	silent       bool // don't announce outages

	// awaitingFirstContact is set while no request of this command has succeeded. An error that suggests a wrong --server
	// or --ca then ends the wait.
	awaitingFirstContact bool
	outageAnnounced      bool // the current outage has been announced
}

// newWaiter returns a waiter that prints progress to standard error, unless --json is set.
func newWaiter(c *client.Client, cf *cli.ClientFlags) *waiter {
	w := &waiter{client: c, retryForever: cf.RetriesForever(), progress: progressPrinter{out: os.Stderr}}
	if cf.JSON {
		w.progress.out = io.Discard
	}
	return w
}

// observeResult records the result of a request, and reports whether to repeat the request. err may be nil. It
// announces each outage once.
func (w *waiter) observeResult(err error) bool {
	if err == nil {
		w.awaitingFirstContact, w.outageAnnounced = false, false
		return false
	}
	if !w.retryForever || !isOutage(err) || (w.awaitingFirstContact && isMisconfiguration(err)) {
		return false
	}
	if !w.outageAnnounced && !w.silent {
		w.outageAnnounced = true
		fmt.Fprintln(os.Stderr, "still waiting, until the cluster is back:", cli.Plain(cli.FirstLine(err.Error())))
	}
	return true
}

// isOutage reports whether err means that the cluster cannot serve requests at the moment. That includes an internal
// server error, which the client itself does not retry.
func isOutage(err error) bool {
	apiErr, ok := errors.AsType[*client.APIError](err)
	return errors.Is(err, client.ErrUnavailable) || (ok && apiErr.Status == http.StatusInternalServerError)
}

// isMisconfiguration reports whether err suggests a mistake in --server or --ca.
func isMisconfiguration(err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return (ok && dnsErr.IsNotFound) || errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch)
}

// withRetry calls request, and repeats it once a second for as long as observeResult allows and ctx is not done.
func (w *waiter) withRetry(ctx context.Context, request func() error) error {
	for {
		if err := request(); ctx.Err() != nil || !w.observeResult(err) {
			return err
		}
		retry.Sleep(ctx, time.Second)
	}
}

// awaitEnd polls a driver, and returns it once it has ended. It prints the driver's progress, except for the final
// state.
func (w *waiter) awaitEnd(ctx context.Context, id string) (*api.Driver, error) {
	for d, err := range w.client.Poll(ctx, id) {
		if w.observeResult(err) {
			continue
		}
		if err != nil || d.FinishedAt != nil {
			return d, err
		}
		w.progress.report(d)
	}
	return nil, ctx.Err()
}

// failureReasonTimeout is how long to wait for the reason for a failure. The leader reads the driver's output, and
// commits the cause that it finds there, only after the driver has ended.
const failureReasonTimeout = 2 * time.Second

// hasFinalReason reports whether the reason for the end of d is final. It is not if d has failed, and the leader has
// yet to record the cause of its last attempt.
func hasFinalReason(d *api.Driver) bool {
	return d.State != "FAILED" || len(d.Attempts) == 0 || d.Attempts[len(d.Attempts)-1].Failure != nil
}

// awaitFinalReason is like awaitEnd, but then waits up to failureReasonTimeout for the cause of a failure. If the cause
// does not arrive in time, it returns the driver without it.
func (w *waiter) awaitFinalReason(ctx context.Context, id string) (*api.Driver, error) {
	d, err := w.awaitEnd(ctx, id)
	if err != nil || hasFinalReason(d) {
		return d, err
	}
	ctx, cancel := context.WithTimeout(ctx, failureReasonTimeout)
	defer cancel()
	for later, err := range w.client.Poll(ctx, id) {
		if err == nil && later.State == d.State && hasFinalReason(later) {
			return later, nil
		}
	}
	return d, nil
}

// kill kills a driver, and succeeds if the driver has already ended. All retries share one idempotency key.
func (w *waiter) kill(ctx context.Context, id string) error {
	key := client.NewKey()
	err := w.withRetry(ctx, func() error {
		_, err := w.client.Kill(ctx, id, key)
		return err
	})
	if err != nil && !endedBeforeKill(ctx, w.client, id, err) {
		return cli.WithExitCode(cli.ExitUnknown,
			fmt.Errorf("%s may still be running; to stop it, run 'ha-dispatcher kill %s': %w", id, id, err))
	}
	return nil
}

// hasEnded reports whether a driver has ended, given the result of reading it. The driver must have existed before: not
// finding it counts as its end, because the cluster deletes only drivers that have ended.
func hasEnded(d *api.Driver, err error) bool {
	return cli.IsNotFound(err) || (err == nil && d.FinishedAt != nil)
}
