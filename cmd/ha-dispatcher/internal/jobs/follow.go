package jobs

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
)

// drainWait is how long the output of a driver that has ended may fail to arrive.
const drainWait = 30 * time.Second

// follower prints a driver's output in the background.
type follower struct {
	done chan struct{} // nil unless it was started
	// The writes that have begun and ended. Their reader, such as a pager, may block them for any time.
	begun, ended atomic.Int64
}

// start begins to print standard output and, if asked, standard error.
func (f *follower) start(ctx context.Context, cf *cli.ClientFlags, id string, stderr bool) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	c, err := followingClient(cf)
	if err != nil {
		fmt.Fprintln(os.Stderr, "cannot print the output:", err)
		return stop
	}
	var streams sync.WaitGroup
	streams.Go(func() { f.print(ctx, c, id, os.Stdout, false) })
	if stderr {
		streams.Go(func() { f.print(ctx, c, id, os.Stderr, true) })
	}
	f.done = make(chan struct{})
	go func() {
		streams.Wait()
		c.Close()
		close(f.done)
	}()
	return stop
}

// followingClient returns a client that never gives up, because a new request would repeat the output. The waiter decides when to stop.
func followingClient(cf *cli.ClientFlags) (*client.Client, error) {
	cfg, err := cf.Config()
	if err != nil {
		return nil, err
	}
	cfg.RetryFor = math.MaxInt64
	return cli.NewClient(cfg)
}

func (f *follower) print(ctx context.Context, c *client.Client, id string, to io.Writer, stderr bool) {
	err := c.Logs(ctx, countedWriter{to, f}, id, client.LogOptions{Follow: true, Stderr: stderr, Notice: printNotice})
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "cannot print the output:", cli.PlainLines(cli.Explain(err).Error()))
	}
}

// drain waits for the rest of the output of a driver that has ended, for as long as some arrives.
func (f *follower) drain() {
	for f.done != nil {
		before := f.ended.Load()
		select {
		case <-f.done:
			return
		case <-time.After(drainWait):
		}
		if f.begun.Load() == before {
			fmt.Fprintln(os.Stderr, "cannot print the rest of the output, because it does not arrive; try 'ha-dispatcher logs' later")
			return
		}
	}
}

type countedWriter struct {
	to io.Writer
	f  *follower
}

func (w countedWriter) Write(p []byte) (int, error) {
	w.f.begun.Add(1)
	defer w.f.ended.Add(1)
	return w.to.Write(p)
}
