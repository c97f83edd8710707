package jobs

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
)

// prepareToKill keeps the command alive until the kill. The signal may end the reader of our output before it reaches us.
// A later Ctrl-C ends the command, but not the copy of the first signal that tools such as timeout send to the process group.
func prepareToKill(signalled context.Context) (stop func() bool) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return context.AfterFunc(signalled, func() {
		time.AfterFunc(time.Second, func() { signal.Reset(os.Interrupt) })
	})
}

// killOnSignal kills a driver when signalled ends. The returned context ends only if that fails, with the error as its cause.
// The kill has its own goroutine and prints nothing, because whoever sent the signal may have stopped reading our output.
func killOnSignal(signalled context.Context, w *waiter, id string) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(signalled))
	w.silent = true
	disarm := context.AfterFunc(signalled, func() {
		if err := w.kill(ctx, id); err != nil {
			cancel(err)
		}
	})
	return ctx, func() {
		disarm()
		cancel(nil)
	}
}

// kill kills a driver, unless it has ended.
func (w *waiter) kill(ctx context.Context, id string) error {
	key := client.NewKey()
	err := w.do(ctx, func() error {
		_, err := w.c.Kill(ctx, id, key)
		return err
	})
	if err != nil && !endedBeforeKill(ctx, w.c, id, err) {
		return cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("%s may still be running; to stop it, run 'ha-dispatcher kill %s': %w", id, id, err))
	}
	return nil
}
