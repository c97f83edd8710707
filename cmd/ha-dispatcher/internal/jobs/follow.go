package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// outputDrainTimeout is how long to wait for the rest of the output after a signal has killed the driver. The wait is
// limited, because nobody may be reading our output anymore.
const outputDrainTimeout = 3 * time.Second

// outputFollower copies a driver's output for --follow.
type outputFollower struct {
	id           string
	out, errOut  io.Writer   // errOut is nil without --stderr
	retryForever bool        // --timeout is not set
	ended        atomic.Bool // set once the driver is known to have ended
}

// follow prints the driver's output until it is complete or cannot be read, while w reports the driver's progress. It
// returns true if the output was cut short because ctx or signalCtx was canceled.
//
// signalCtx is canceled by a signal. It is the same as ctx, except with --kill-on-signal, where ctx outlives the signal
// so that the last output of the killed driver is still printed.
func (f *outputFollower) follow(ctx, signalCtx context.Context, config func() (client.Config, error),
	w *waiter) (interrupted bool) {
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	// This goroutine waits for the driver's end, and then limits how long the output may take after a signal.
	watching.Go(func() {
		// Keep polling after an error, because the output may flow even while the cluster has no leader.
		for ctx.Err() == nil && !hasEnded(w.awaitEnd(ctx, f.id)) {
			retry.Sleep(ctx, time.Second)
		}
		f.ended.Store(ctx.Err() == nil)
		select {
		case <-signalCtx.Done():
			retry.Sleep(ctx, outputDrainTimeout)
			stop()
		case <-ctx.Done():
		}
	})
	printed := make(chan error, 1)
	if cfg, err := config(); err != nil {
		printed <- err
	} else {
		// Nothing waits for this goroutine, because a blocked write cannot be interrupted.
		go func() { printed <- f.print(ctx, cfg) }()
	}
	select {
	case err := <-printed:
		if err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "cannot print the output:", cli.PlainLines(cli.Explain(err).Error()))
		}
	case <-ctx.Done():
	}
	return ctx.Err() != nil
}

// print copies the driver's standard output, and concurrently its standard error if errOut is set, until the driver has
// ended. It uses a client of its own, built from cfg.
func (f *outputFollower) print(ctx context.Context, cfg client.Config) error {
	// The client must do the retrying, because calling Logs again would repeat the output from its start.
	cfg.KeepTrying = f.keepTrying
	c, err := cli.NewClient(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	copyLogs := func(to io.Writer, stderr bool) error {
		return c.Logs(ctx, to, f.id, client.LogOptions{Follow: true, Stderr: stderr, Notice: printNotice})
	}
	var stderrDone sync.WaitGroup
	var stderrErr error
	if f.errOut != nil {
		stderrDone.Go(func() { stderrErr = copyLogs(f.errOut, true) })
	}
	err = copyLogs(f.out, false)
	stderrDone.Wait()
	return cmp.Or(err, stderrErr)
}

// keepTrying is the client's KeepTrying callback, which decides whether to go on after the retry timeout. It retries
// through outages. But if working nodes keep refusing the output of a driver that has ended, it gives up, so that the
// command can report the result.
func (f *outputFollower) keepTrying(err error) bool {
	apiErr, ok := errors.AsType[*client.APIError](err)
	// A status of 502 or above means that a node, or the agent behind it, is unavailable.
	refused := ok && apiErr.Status < http.StatusBadGateway
	return f.retryForever && (!refused || !f.ended.Load())
}
