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
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// newSubmit returns the 'submit' command. DriverFlags builds the request, and submitFlags sends it and reports the
// result.
func newSubmit() *cobra.Command {
	var cf cli.ClientFlags
	var sf submitFlags
	var df DriverFlags
	var dryRun bool
	c := &cobra.Command{
		Use:   "submit [flags] [APP-RESOURCE [ARG…]]",
		Short: "Submit a driver: a Spark application or a shell command",
		Long: `Submits a Spark application or a shell command as a driver, and prints the driver's id.

The command takes most options of spark-submit. Put them before the jar or .py file, because everything after the file is
passed to the application. If your files are on this machine, add --upload. Otherwise, the agents must be able to fetch them.
To start Spark Connect or the Thrift server, give its --class and no jar.

If the connection fails, the command retries. A retry never submits the driver twice.

With --run-name, you can safely repeat the whole command. It attaches to the run's unfinished driver, or reports that the run
has succeeded. In both cases, it exits with 2 if that driver has a different shell command, application, class or arguments.
If the run has failed or was killed, a new driver starts.`,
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
			// The name must be explicit, because unrelated drivers may share a default name such as main.py.
			if sf.run.Replace && c.Flag("name").Value.String() == "" {
				return cli.UsageError("--replace needs --name, which says which drivers to replace")
			}
			if err := sf.checkRun(); err != nil {
				return err
			}
			// Apply the context before building the request, because the context may set --upload.
			if err := cf.UseContext(); err != nil {
				return err
			}
			r, err := df.request(c, args)
			if err != nil {
				return err
			}
			if err := sf.check(&cf); err != nil && !dryRun {
				return err
			}
			cl, err := cf.Client()
			if err != nil {
				return err
			}
			defer cl.Close()
			if r, err = df.WithUploads(c.Context(), c, cl, r, dryRun); err != nil {
				return cli.Explain(err)
			}
			if dryRun {
				return cli.Explain(printDryRun(c.Context(), cl, r, sf.run.Replace, cf.JSON))
			}
			return sf.submit(c.Context(), cl, &cf, r)
		},
	}

	cf.Register(c)
	fl := c.Flags()
	df.Register(fl)
	sf.register(fl)
	fl.BoolVar(&dryRun, "dry-run", false, "check the submission and say which agents could run it, without submitting")
	cli.GroupFlags(c, "What to run", "class", "command", "name")
	cli.GroupFlags(c, "Submitting and waiting", "wait", "follow", "stderr", "dry-run", "replace", "idempotency-key", "json", "verbose")
	cli.GroupFlags(c, "For workflow schedulers", "run-name", "run-generation", "supersede", "require-same-job", "kill-on-signal")
	GroupDriverFlags(c)
	return c
}

// submitFlags are the flags of 'submit' that don't describe the driver. They say how the submission relates to earlier
// ones, and whether to wait for it.
type submitFlags struct {
	waitFlags
	key string       // --idempotency-key
	run api.NamedRun // run.Replace applies even if run.Name is empty
}

func (f *submitFlags) register(fl *pflag.FlagSet) {
	f.waitFlags.register(fl)
	fl.StringVar(&f.key, "idempotency-key", "", keyUsage)
	fl.BoolVar(&f.run.Replace, "replace", false, "kill your drivers that have the same --name, and start this one once they have ended")
	fl.StringVar(&f.run.Name, "run-name", "", "any text that identifies this run of the job, so that it is not started twice")
	fl.StringVar(&f.run.Generation, "run-generation", "", "any text; change it to repeat a run that has succeeded")
	fl.BoolVar(&f.run.Supersede, "supersede", false, "replace the run's unfinished driver if it has a different --run-generation")
	fl.BoolVar(&f.run.RequireSameJob, "require-same-job", false, "also exit with 2 if the run's earlier driver has different "+
		"files or settings")
	fl.BoolVar(&f.killOnSignal, "kill-on-signal", false, "on SIGTERM, SIGINT or SIGHUP, kill the driver and wait until it has ended")
}

// checkRun validates --run-name and the flags that depend on it or conflict with it.
func (f *submitFlags) checkRun() error {
	switch {
	case f.run.Name == "" && f.run.Generation != "":
		return cli.UsageError("--run-generation needs --run-name")
	case f.run.Name == "" && f.run.Supersede:
		return cli.UsageError("--supersede needs --run-name")
	case f.run.Name == "" && f.run.RequireSameJob:
		return cli.UsageError("--require-same-job needs --run-name")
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

// submit sends the submission r and reports the result, after waiting for the driver if the flags ask for that.
func (f *submitFlags) submit(ctx context.Context, c *client.Client, cf *cli.ClientFlags, r api.CreateRequest) error {
	if f.killOnSignal {
		defer prepareToKill(ctx)()
	}
	reply, err := f.send(ctx, c, r)
	// A named run has only one live driver. If its earlier driver is being killed, the cluster has submitted nothing,
	// and expects a new request once that driver has ended.
	for err == nil && reply.Run == api.RunStopping {
		fmt.Fprintf(os.Stderr, "waiting for the end of %s, this run's earlier driver, which is being killed\n", reply.SubmissionID)
		if _, err = awaitKilledDriver(ctx, newWaiter(c, cf), reply.SubmissionID); err == nil {
			reply, err = f.send(ctx, c, r)
		}
	}
	// Before commandset.OtherProgramSince, the cluster only reports the differences of another program.
	if reply != nil && len(reply.Differences) > 0 && (f.run.RequireSameJob || namedrun.OtherProgram(reply.Differences)) {
		return refuseOtherJob(reply, cf.JSON)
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
	rcpt := receipt{
		id: reply.SubmissionID, warnings: reply.Warnings, reply: reply,
		Repeated: reply.Repeated, Run: reply.Run, Differences: reply.Differences,
	}
	return f.report(ctx, c, cf, rcpt)
}

// refuseOtherJob returns the error for a run that has another job, after printing the reply if asJSON is set. It is a usage
// error, so that a script can tell it from a job that has failed.
func refuseOtherJob(reply *api.SubmissionResponse, asJSON bool) error {
	refusal := cli.UsageError("%s\ngive each job its own --run-name. To run a changed job under this name, kill that driver if it is live, "+
		"or else change --run-generation", cli.Plain(wording.OtherJob(reply.SubmissionID, reply.Differences)))
	if asJSON {
		reply.Success = false
		return errors.Join(refusal, cli.PrintJSON(os.Stdout, reply))
	}
	return refusal
}

// send makes one submission, with the user's idempotency key or a new one. If the outcome is unknown, the error tells
// the user how to repeat the command safely.
func (f *submitFlags) send(ctx context.Context, c *client.Client, r api.CreateRequest) (*api.SubmissionResponse, error) {
	key := cmp.Or(f.key, client.NewKey())
	reply, err := f.sendWithKey(ctx, c, r, key)
	if f.killOnSignal && ctx.Err() != nil && errors.Is(err, client.ErrOutcomeUnknown) {
		// The signal interrupted the request, which may have created a driver. Retrying with the same key is the
		// only way to learn the ID of the driver to kill.
		if reply, retryErr := f.sendWithKey(context.WithoutCancel(ctx), c, r, key); retryErr == nil {
			return reply, nil
		}
	}
	if reply != nil && len(reply.Differences) > 0 {
		return reply, err // the cluster has decided, and would have recognized an earlier attempt by its key
	}
	if f.run.Name != "" && f.killOnSignal && ctx.Err() != nil && err != nil {
		return nil, fmt.Errorf("%w\nnothing was killed, so a driver of this run may still be live; repeat the command to attach to it", err)
	}
	if f.run.Name != "" && errors.Is(err, client.ErrOutcomeUnknown) {
		return nil, fmt.Errorf("%w\nit is safe to repeat the command, because it has a --run-name", err)
	}
	return reply, withRetryHint(err, key)
}

// sendWithKey submits r as a named run, as a replacement or as a plain driver, depending on the flags.
func (f *submitFlags) sendWithKey(ctx context.Context, c *client.Client, r api.CreateRequest, key string) (*api.SubmissionResponse, error) {
	switch {
	case f.run.Name != "":
		return c.SubmitRun(ctx, r, f.run, key)
	case f.run.Replace:
		return c.Replace(ctx, r, key)
	}
	return c.Submit(ctx, r, key)
}

// printDryRun has the cluster validate r without submitting it. It prints where the driver could run and, if replace is
// set, which drivers the submission would stop.
func printDryRun(ctx context.Context, c *client.Client, r api.CreateRequest, replace, asJSON bool) error {
	dryRun := c.DryRun
	if replace {
		dryRun = c.DryRunReplace
	}
	out, err := dryRun(ctx, r)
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

// commonOptions are flags of 'submit' that many applications have too, so warnOfMisplacedFlags ignores them.
var commonOptions = []string{"-c", "-v", "--verbose"}

// warnOfMisplacedFlags warns about flags of c that appear after the application, which is args[0]. As with
// spark-submit, such flags are passed to the application. A -- before the application silences the warning.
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
		isOwnFlag := flag != nil && !flag.Hidden && name[0] == '-'
		if word == "--" || (isOwnFlag && !slices.Contains(commonOptions, name)) {
			misplaced = append(misplaced, name)
		}
	}
	if len(misplaced) > 0 {
		fmt.Fprintf(c.ErrOrStderr(), "warning: passing %s to the application, "+
			"because options of this command must come before the application. If that is intended, put -- before the application\n",
			strings.Join(misplaced, " "))
	}
}

// keyUsage is the help text of --idempotency-key.
const keyUsage = "key that makes it safe to repeat this command (default: a new one)"

// withRetryHint adds the idempotency key to err if the outcome of a submission is unknown, so that the user can retry
// without creating a second driver. It returns any other error unchanged.
func withRetryHint(err error, key string) error {
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return fmt.Errorf("%w\nto repeat it safely, add --idempotency-key %s", err, key)
	}
	return err
}
