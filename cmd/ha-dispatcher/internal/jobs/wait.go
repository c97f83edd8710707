package jobs

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// waitFlags say what to do once a driver is submitted.
type waitFlags struct{ wait, follow, stderr, killOnSignal bool }

func (a *waitFlags) register(fl *pflag.FlagSet) {
	fl.BoolVar(&a.wait, "wait", false, waitUsage)
	fl.BoolVarP(&a.follow, "follow", "f", false, "like --wait, and also print the driver's output")
	fl.BoolVar(&a.stderr, "stderr", false, "with --follow, also print the driver's standard error, where Spark logs")
	cli.NotARequiredValue(fl, "--wait", "--follow", "-f")
}

const waitUsage = "wait until the driver has ended, through any outage unless you set --timeout; the exit code is 1 unless it is FINISHED"

func (a *waitFlags) check(cf *cli.ClientFlags) error {
	switch {
	case a.follow && cf.JSON:
		return cli.UsageError("--follow prints the driver's output, which is not JSON; use --wait with --json")
	case a.stderr && !a.follow:
		return cli.UsageError("--stderr needs --follow")
	}
	return nil
}

// receipt is the cluster's answer to a submission or a resubmission.
type receipt struct {
	id       string
	warnings []string
	reply    any // for --json without --wait

	// With --wait, --json adds these to the driver.
	Repeated bool            `json:"repeated,omitempty"`
	Run      api.RunDecision `json:"run,omitempty"`
}

// report prints the driver's id, or the reply as JSON, or the driver's outcome, depending on the flags.
func (a *waitFlags) report(ctx context.Context, c *client.Client, cf *cli.ClientFlags, s receipt) error {
	cli.PrintWarnings(s.warnings)
	var failure error
	if a.wait || a.follow || (a.killOnSignal && ctx.Err() != nil) {
		d, err := a.await(ctx, c, cf, s.id)
		if err != nil {
			return err
		}
		failure = unlessFinished(d)
		s.reply = struct {
			*api.Driver
			receipt
		}{d, s}
	}
	var err error
	switch {
	case cf.JSON:
		err = cli.PrintJSON(os.Stdout, s.reply)
	case a.follow:
	case a.wait:
		_, err = fmt.Println(s.id)
	default:
		fmt.Println(s.id) // an error would make a script submit again
	}
	return cmp.Or(err, failure)
}

// await returns a submitted driver once it has ended, and meanwhile prints its progress and its output.
func (a *waitFlags) await(ctx context.Context, c *client.Client, cf *cli.ClientFlags, id string) (*api.Driver, error) {
	w := newWaiter(c, cf)
	w.progress.links = a.follow
	signalled := ctx
	if a.killOnSignal {
		var stop func()
		ctx, stop = killOnSignal(ctx, newWaiter(c, cf), id)
		defer stop()
	}
	interrupted := false
	if a.follow {
		fmt.Fprintln(os.Stderr, id)
		output := &follower{id: id, out: os.Stdout, patient: cf.Patient()}
		if a.stderr {
			output.errOut = os.Stderr
		}
		interrupted = output.follow(ctx, signalled, cf.Config, w)
		if ctx.Err() != nil && output.ended.Load() {
			return nil, outputIncomplete(id)
		}
	}
	d, err := w.untilExplained(ctx, id)
	if err != nil && ctx.Err() != nil && a.killOnSignal {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, stateUnknown(ctx, id, fmt.Errorf("%s was submitted, but its state is unknown: %w", id, err))
	}
	w.progress.report(d)
	if interrupted && unlessFinished(d) == nil {
		return nil, outputIncomplete(id)
	}
	return d, nil
}

func outputIncomplete(id string) error {
	return cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("%s has ended, but its output was cut short; see 'ha-dispatcher logs %s'", id, id))
}

// stateUnknown returns the error of a wait that was interrupted or has failed. Its code is never ExitUnavailable,
// after which a script would submit again.
func stateUnknown(ctx context.Context, id string, err error) error {
	if ctx.Err() != nil {
		err = fmt.Errorf("stopped waiting, but %s continues; to stop it, run: ha-dispatcher kill %s", id, id)
	}
	return cli.WithExitCode(cli.ExitUnknown, err)
}

// unlessFinished returns an error unless a driver that has ended has succeeded.
func unlessFinished(d *api.Driver) error {
	if d.State == "FINISHED" {
		return nil
	}
	return cli.WithExitCode(cli.ExitFailed, fmt.Errorf("%s ended as %s: %s", d.ID, d.State, d.Reason))
}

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
