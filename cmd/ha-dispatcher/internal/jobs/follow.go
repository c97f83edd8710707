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
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// lastOutputWait is how long to wait for the rest of the output after a signal has killed the driver. Nobody may be reading it.
const lastOutputWait = 3 * time.Second

// follower prints a driver's output.
type follower struct {
	id          string
	out, errOut io.Writer // errOut is nil without --stderr
	patient     bool
	ended       atomic.Bool // the driver has
}

// follow returns once the output is complete or cannot be read, and meanwhile reports the driver's progress. signalled is ctx, unless
// a signal kills the driver. It reports whether a signal has cut the output short.
func (f *follower) follow(ctx, signalled context.Context, config func() (client.Config, error), w *waiter) (interrupted bool) {
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() {
		for ctx.Err() == nil && !hasEnded(w.untilEnded(ctx, f.id)) { // the output may flow even without a leader
			retry.Sleep(ctx, time.Second)
		}
		f.ended.Store(ctx.Err() == nil)
		select {
		case <-signalled.Done():
			retry.Sleep(ctx, lastOutputWait)
			stop()
		case <-ctx.Done():
		}
	})
	printed := make(chan error, 1)
	if cfg, err := config(); err != nil {
		printed <- err
	} else {
		go func() { printed <- f.print(ctx, cfg) }() // it is left behind if a write blocks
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

func (f *follower) print(ctx context.Context, cfg client.Config) error {
	cfg.KeepTrying = f.keepTrying // calling Logs again would repeat the output
	c, err := cli.NewClient(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	logs := func(to io.Writer, stderr bool) error {
		return c.Logs(ctx, to, f.id, client.LogOptions{Follow: true, Stderr: stderr, Notice: printNotice})
	}
	var second sync.WaitGroup
	var errOfSecond error
	if f.errOut != nil {
		second.Go(func() { errOfSecond = logs(f.errOut, true) })
	}
	err = logs(f.out, false)
	second.Wait()
	return cmp.Or(err, errOfSecond)
}

// keepTrying outlasts outages. But if working nodes keep refusing the output, that must not hold up the result.
func (f *follower) keepTrying(err error) bool {
	refusal, ok := errors.AsType[*client.APIError](err)
	refused := ok && refusal.Status < http.StatusBadGateway
	return f.patient && (!refused || !f.ended.Load())
}
