package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func newSubmit() *cobra.Command {
	var cf cli.ClientFlags
	var how submitFlags
	var s DriverFlags
	var dry bool
	c := &cobra.Command{
		Use:   "submit [flags] [APP-RESOURCE [ARG…]]",
		Short: "Submit a driver: a Spark application or a shell command",
		Long: `Submits a Spark application or a shell command as a driver, and prints the driver's id.

It takes most options of spark-submit. Put them before the jar or .py file, because everything after that is passed to
the application. If your files are on this machine, add --upload. Otherwise, the agents must be able to fetch them.

If the connection fails, the command retries. A retry never submits the driver twice.

With --run-name, you can repeat the whole command, as a workflow scheduler does. It attaches to the run's driver while
that is live, reports its success, and starts a new driver if it has failed.`,
		Example: `  # Upload a PySpark job from this machine, and watch its output
  ha-dispatcher submit --upload --py-files mypackage --follow main.py

  # Run a jar that the agents download, with two arguments
  ha-dispatcher submit --class org.example.App --memory 2g --num-executors 4 \
    http://repo/app.jar arg1 arg2

  # Run a shell command, and wait until it ends
  ha-dispatcher submit --command 'date; sleep 5' --wait

  # Run today's report, unless it is running or has succeeded
  ha-dispatcher submit --run-name "report $(date +%F)" --wait --upload report.py`,
		RunE: func(c *cobra.Command, args []string) error {
			warnOfMisplacedFlags(c, args)
			if how.run.Replace && c.Flag("name").Value.String() == "" { // a default such as main.py may be the name of unrelated drivers
				return cli.UsageError("--replace needs --name, which says which drivers to replace")
			}
			if err := how.checkRun(); err != nil {
				return err
			}
			if err := cf.UseContext(); err != nil { // it may set --upload
				return err
			}
			r, err := s.request(c, args)
			if err != nil {
				return err
			}
			if err := how.check(&cf); err != nil && !dry {
				return err
			}
			cl, err := cf.Client()
			if err != nil {
				return err
			}
			defer cl.Close()
			if r, err = s.WithUploads(c.Context(), c, cl, r, dry); err != nil {
				return cli.Explain(err)
			}
			if dry {
				return cli.Explain(dryRun(c.Context(), cl, r, how.run.Replace, cf.JSON))
			}
			return how.submit(c.Context(), cl, &cf, r)
		},
	}
	cf.Register(c)
	fl := c.Flags()
	s.Register(fl)
	how.register(fl)
	fl.BoolVar(&dry, "dry-run", false, "check the submission and say which agents could run it, without submitting")
	cli.Optional(fl, "--idempotency-key")
	cli.NeverAValue(fl, "--idempotency-key", "--dry-run")
	cli.GroupFlags(c, "What to run", "class", "command", "name")
	cli.GroupFlags(c, "Submitting and waiting", "wait", "follow", "stderr", "dry-run", "replace", "idempotency-key", "json", "verbose")
	cli.GroupFlags(c, "For workflow schedulers", "run-name", "run-generation", "supersede", "kill-on-signal")
	GroupDriverFlags(c)
	return c
}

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

func dryRun(ctx context.Context, c *client.Client, r api.CreateRequest, replace, asJSON bool) error {
	check := c.DryRun
	if replace {
		check = c.DryRunReplace
	}
	out, err := check(ctx, r)
	if err != nil {
		return err
	}
	if asJSON {
		return cli.PrintJSON(os.Stdout, out)
	}
	cli.PrintWarnings(out.Warnings)
	if out.Placement.Never {
		fmt.Fprintln(os.Stderr, "warning: no known agent could ever run this driver")
	}
	fmt.Println(cli.Plain(out.Placement.Reason))
	for _, id := range out.Replaces {
		fmt.Println("would stop", cli.Plain(id))
	}
	if replace && len(out.Replaces) == 0 {
		fmt.Println("would stop nothing: you have no unfinished driver of this name")
	}
	return nil
}

// commonOptions are options of this command that many applications have too.
var commonOptions = []string{"-c", "-v", "--verbose"}

// warnOfMisplacedFlags warns about this command's options if they appear after the application. As with spark-submit,
// they are passed to the application.
func warnOfMisplacedFlags(c *cobra.Command, args []string) {
	if len(args) == 0 || c.Flags().ArgsLenAtDash() == 0 {
		return
	}
	var misplaced []string
	for _, word := range args[1:] {
		name, _, _ := strings.Cut(word, "=")
		flag := c.Flags().Lookup(strings.TrimPrefix(name, "--"))
		if len(name) == 2 && name[0] == '-' {
			flag = c.Flags().ShorthandLookup(name[1:])
		}
		if word == "--" || flag != nil && !flag.Hidden && name[0] == '-' && !slices.Contains(commonOptions, name) {
			misplaced = append(misplaced, name)
		}
	}
	if len(misplaced) > 0 {
		fmt.Fprintf(c.ErrOrStderr(), "warning: passing %s to the application, "+
			"because options of this command must come before the application. If that is intended, put -- before the application\n",
			strings.Join(misplaced, " "))
	}
}

const keyUsage = "key that makes it safe to repeat this command (default: a new one)"

// repeatable adds a hint on how to retry safely if a submission's outcome is unknown.
func repeatable(err error, key string) error {
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return fmt.Errorf("%w\nto repeat it safely, add --idempotency-key %s", err, key)
	}
	return err
}
