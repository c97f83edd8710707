package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// submitFlags say how a submission relates to earlier ones, and what to do afterward.
type submitFlags struct {
	waitFlags
	key string
	run api.NamedRun // Replace applies even without a name
}

func (f *submitFlags) register(fl *pflag.FlagSet) {
	f.waitFlags.register(fl)
	fl.StringVar(&f.key, "idempotency-key", "", keyUsage)
	fl.BoolVar(&f.run.Replace, "replace", false, "kill your drivers that have the same --name, and start this one once they have ended")
	fl.StringVar(&f.run.Name, "run-name", "", "any text that identifies this work; no driver starts if one for it is live or has succeeded")
	fl.StringVar(&f.run.Generation, "run-generation", "", "any text; change it to repeat a run that has succeeded")
	fl.BoolVar(&f.run.Supersede, "supersede", false, "if the run's live driver is of another generation, kill it and start a new one")
	fl.BoolVar(&f.killOnSignal, "kill-on-signal", false, "on SIGTERM, SIGINT or SIGHUP, kill the driver and wait for its end")
}

func (f *submitFlags) checkRun() error {
	switch {
	case f.run.Name == "" && f.run.Generation != "":
		return cli.UsageError("--run-generation needs --run-name")
	case f.run.Name == "" && f.run.Supersede:
		return cli.UsageError("--supersede needs --run-name")
	case f.run.Name == "":
		return nil
	case f.key != "":
		return cli.UsageError("remove --idempotency-key: --run-name already makes it safe to repeat the command, " +
			"and with a key, a failed run would never start again")
	}
	if err := f.run.Validate(); err != nil {
		return cli.UsageError("%v", err)
	}
	return nil
}

func (f *submitFlags) submit(ctx context.Context, c *client.Client, cf *cli.ClientFlags, r api.CreateRequest) error {
	if f.killOnSignal {
		defer prepareToKill(ctx)()
	}
	reply, err := f.send(ctx, c, r)
	for err == nil && reply.Run == api.RunStopping {
		fmt.Fprintf(os.Stderr, "waiting for the end of %s, this run's earlier driver, which is being killed\n", reply.SubmissionID)
		if _, err = awaitEndOf(ctx, newWaiter(c, cf), reply.SubmissionID); err == nil {
			reply, err = f.send(ctx, c, r)
		}
	}
	if err != nil {
		return cli.Explain(err)
	}
	switch reply.Run {
	case api.RunAttached:
		fmt.Fprintf(os.Stderr, "attached to %s, which was already submitted for this run\n", reply.SubmissionID)
	case api.RunSucceeded:
		fmt.Fprintf(os.Stderr, "this run has already succeeded as %s; to repeat it, change --run-generation\n", reply.SubmissionID)
	}
	answer := receipt{id: reply.SubmissionID, warnings: reply.Warnings, reply: reply, Repeated: reply.Repeated, Run: reply.Run}
	return f.report(ctx, c, cf, answer)
}

func (f *submitFlags) send(ctx context.Context, c *client.Client, r api.CreateRequest) (*api.SubmissionResponse, error) {
	key := cmp.Or(f.key, client.NewKey())
	reply, err := f.sendWithKey(ctx, c, r, key)
	if f.killOnSignal && ctx.Err() != nil && errors.Is(err, client.ErrOutcomeUnknown) {
		// Only a repetition can tell which driver to kill.
		if reply, again := f.sendWithKey(context.WithoutCancel(ctx), c, r, key); again == nil {
			return reply, nil
		}
	}
	if f.run.Name != "" && f.killOnSignal && ctx.Err() != nil && err != nil {
		return nil, fmt.Errorf("%w\nnothing was killed, so a driver of this run may still be live; repeat the command to attach to it", err)
	}
	if f.run.Name != "" && errors.Is(err, client.ErrOutcomeUnknown) {
		return nil, fmt.Errorf("%w\nit is safe to repeat the command, because it has a --run-name", err)
	}
	return reply, repeatable(err, key)
}

func (f *submitFlags) sendWithKey(ctx context.Context, c *client.Client, r api.CreateRequest, key string) (*api.SubmissionResponse, error) {
	switch {
	case f.run.Name != "":
		return c.SubmitRun(ctx, r, f.run, key)
	case f.run.Replace:
		return c.Replace(ctx, r, key)
	}
	return c.Submit(ctx, r, key)
}
