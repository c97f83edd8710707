package schedules

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/jobs"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// This file has 'schedule update': it turns the flags into an api.ScheduleUpdate and, with --upload, tells the user
// which earlier uploads the schedule has kept or lost.

// updateFlags holds the flags of 'schedule update': those that describe the driver, and those for the schedule itself.
type updateFlags struct {
	jobs.DriverFlags
	cron, timezone, overlap, resource string
	catchUp, jitter                   time.Duration
	keep                              int
	args, unset, unsetEnv             []string
	noArgs, dropBacklog, yes          bool
}

// newScheduleUpdate returns the 'schedule update' command. Unlike 'schedule set', it sends only the settings that the
// user has named, and the cluster keeps the rest.
func newScheduleUpdate() *cobra.Command {
	var cf cli.ClientFlags
	var f updateFlags
	var c *cobra.Command // declared first, because the action refers to it
	c = cf.Command("update NAME [flags] [-- SUBMIT-ARGUMENTS]", "Change parts of a schedule, and keep the rest", cobra.MinimumNArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if len(args) > 1 && c.ArgsLenAtDash() != 1 {
				return cli.UsageError("name one schedule; to change the application, use --resource and --arg")
			}
			u, err := f.buildUpdate(c, args[1:])
			if err != nil {
				return err
			}
			if !f.yes {
				if err := confirmUpdate(ctx, cl, args[0], u); err != nil {
					return err
				}
			}
			requested := u // with local paths, which UpdateWithUploads replaces
			before, errBefore := f.uploadsOf(ctx, cl, args[0])
			if u, err = f.UpdateWithUploads(ctx, c, cl, args[0], u); err != nil {
				return err
			}
			out, err := cl.UpdateSchedule(ctx, args[0], u)
			if err != nil {
				return err
			}
			cli.PrintWarnings(out.Warnings)
			after, errAfter := f.uploadsOf(ctx, cl, args[0])
			// The update itself has succeeded, so a failed read is only worth a warning.
			if err := cmp.Or(errBefore, errAfter); err != nil {
				c.PrintErrln("warning: could not check which earlier uploads the schedule has kept:", cli.Plain(err.Error()))
			} else {
				printEarlierUploads(c, before, after, requested)
			}
			return cli.Show(asJSON, out, func(w io.Writer) { fmt.Fprintf(w, "%s is updated\n", out.Name) })
		})
	cli.PassesArguments(c)
	c.Long = `Changes only the settings that you give. The schedule keeps its other settings, including its secrets. If somebody
changes those settings at the same time, their changes are kept too. A change never starts a run by itself.

The flags that describe the driver work before or after --. To remove a setting, use --unset. For files, libraries and sizes, an
empty value works too, as in --jars ''. --cron works as in 'schedule set', including L, W and #.

If the application is named after its shell command, a new --command also renames it. Add --name to choose the name.`
	c.Example = `  # Run later, and with more memory
  ha-dispatcher schedule update nightly --cron '30 3 * * *' --memory 4g

  # Set one property, and remove another
  ha-dispatcher schedule update nightly --conf spark.cores.max=16 \
    --unset spark.executor.memory

  # Switch to a new jar, with new arguments
  ha-dispatcher schedule update nightly --resource http://repo/report-2.jar \
    --arg --day --arg '{{HA_DISPATCHER_SCHEDULED_DATE}}'`

	fl := c.Flags()
	f.Register(fl)
	fl.SetInterspersed(true) // Register has turned this off, but flags may follow NAME
	// Remove the defaults from the help, because an update keeps whatever it does not name.
	fl.Lookup("memory").Usage, fl.Lookup("cores").Usage = "memory of the driver, such as 1g", "cores of the driver"
	fl.StringVar(&f.cron, "cron", "", "cron expression that says when to run")
	fl.StringVar(&f.timezone, "timezone", "", "time zone of the expression, such as Europe/Berlin")
	fl.StringVar(&f.overlap, "overlap", "", "what to do if an earlier run is in progress: queue-all, forbid, queue, replace or allow")
	fl.BoolVar(&f.dropBacklog, "drop-backlog", false, "skip up to 1,000 runs that are waiting because of --overlap queue-all")
	fl.DurationVar(&f.catchUp, "catch-up", 0, "after an outage, start the latest missed run if it is at most this old")
	fl.DurationVar(&f.jitter, "jitter", 0, "spread the runs of many schedules over this period")
	fl.IntVar(&f.keep, "keep", 0, "number of finished runs to keep; the latest failed ones are kept longer")
	fl.StringVar(&f.resource, "resource", "", "jar or .py file of the application")
	fl.StringArrayVar(&f.args, "arg", nil, "argument of the application; can be repeated; "+
		"the arguments that you give replace all stored ones")
	fl.BoolVar(&f.noArgs, "no-args", false, "remove all arguments of the application")
	fl.StringArrayVar(&f.unset, "unset", nil, "remove the Spark property with this key")
	fl.StringArrayVar(&f.unsetEnv, "unset-env", nil, "remove the environment variable with this name, which --env has set")
	fl.BoolVarP(&f.yes, "yes", "y", false, "do not ask before making a private schedule public")
	cli.MayTakeFlags(fl, "arg")
	cli.Optional(fl, "resource", "arg")
	cli.GroupFlags(c, "The schedule", "cron", "timezone", "jitter", "catch-up", "overlap", "drop-backlog", "keep")
	cli.GroupFlags(c, "What to run", "resource", "class", "arg", "no-args", "command", "name")
	cli.GroupFlags(c, "Removing settings", "unset", "unset-env")
	jobs.GroupDriverFlags(c)
	cli.GroupFlags(c, "Checking and output", "yes", "json", "verbose")
	return c
}

// buildUpdate returns the changes that the flags ask for. words are the arguments after --: more flags, followed by an
// application and its arguments, as for 'submit'. It is a usage error to change nothing.
func (f *updateFlags) buildUpdate(c *cobra.Command, words []string) (u api.ScheduleUpdate, err error) {
	fl := c.Flags()
	fl.SetInterspersed(false)
	if len(words) > 0 {
		if err := cli.CheckFlagValues(fl, words); err != nil {
			return u, err
		}
		if err := fl.Parse(words); err != nil {
			return u, cli.UsageError("after --: %v; see 'ha-dispatcher schedule update --help'", err)
		}
		words = fl.Args()
	}
	resourceTwice := len(words) > 0 && fl.Changed("resource")
	argsAfterDash, argsInFlags := len(words) > 1, len(f.args) > 0
	argsTwice := (argsAfterDash && argsInFlags) || (f.noArgs && (argsAfterDash || argsInFlags))
	switch {
	case f.jitter < 0 || f.catchUp < 0:
		return u, cli.UsageError("--jitter and --catch-up must not be negative")
	case len(words) > 0 && strings.TrimSpace(words[0]) == "":
		return u, cli.UsageError("the application after -- is empty. Is a variable unset?")
	case resourceTwice, argsTwice:
		return u, cli.UsageError("specify the application and its arguments only once")
	}
	u = api.ScheduleUpdate{
		Cron:        cli.IfGiven(fl, "cron", f.cron),
		Timezone:    cli.IfGiven(fl, "timezone", f.timezone),
		Overlap:     cli.IfGiven(fl, "overlap", f.overlap),
		CatchUpMs:   cli.IfGiven(fl, "catch-up", f.catchUp.Milliseconds()),
		JitterMs:    cli.IfGiven(fl, "jitter", f.jitter.Milliseconds()),
		Keep:        cli.IfGiven(fl, "keep", f.keep),
		DropBacklog: f.dropBacklog,
		AppResource: cli.IfGiven(fl, "resource", f.resource),
		MainClass:   cli.IfGiven(fl, "class", f.Class),
		AppArgs:     cli.IfGiven(fl, "arg", f.args),
	}
	if len(words) > 0 {
		u.AppResource = &words[0]
	}
	if len(words) > 1 {
		u.AppArgs = new(words[1:])
	}
	if f.noArgs {
		u.AppArgs = &[]string{}
	}
	if r := u.AppResource; r != nil && *r != "" {
		if *r, err = f.LocateApplication(*r); err != nil {
			return u, err
		}
	}
	if u.SparkProperties, err = f.propertyUpdates(c); err == nil && reflect.ValueOf(u).IsZero() {
		err = cli.UsageError("specify what to change, such as --cron or --memory; see 'ha-dispatcher schedule update --help'")
	}
	return u, err
}

// propertyUpdates returns the properties to set, with a nil value for those to remove. The map is nil if no property
// changes, so that buildUpdate can recognize an empty update.
func (f *updateFlags) propertyUpdates(c *cobra.Command) (map[string]*string, error) {
	out, err := f.PropertyChanges(c)
	if err != nil {
		return nil, err
	}
	remove := f.unset
	for _, name := range f.unsetEnv {
		remove = append(remove, sparkconf.DriverEnv.Name+name)
	}
	for _, key := range remove {
		if key == "" || strings.Contains(key, "=") {
			return nil, cli.UsageError("--unset and --unset-env take a name, without a value")
		}
		if out[key] != nil {
			return nil, cli.UsageError("%s is both set and removed", cli.Plain(key))
		}
		out[key] = nil
	}
	if len(out) == 0 {
		return nil, nil
	}
	return out, nil
}

// scheduleUpload is an uploaded file that a schedule uses.
type scheduleUpload struct {
	uploadref.Ref
	key string // the property that lists the file, or "" if the file is the application
}

// uploadsOf returns the uploaded files that the named schedule uses. Without --upload, it returns none and sends no
// request.
func (f *updateFlags) uploadsOf(ctx context.Context, cl *client.Client, name string) (all []scheduleUpload, err error) {
	if !f.Upload {
		return nil, nil
	}
	stored, err := cl.ScheduleDefinition(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, r := range fetch.References(stored.Submission.AppResource, nil) {
		all = append(all, scheduleUpload{r, ""})
	}
	for _, key := range slices.Sorted(maps.Keys(stored.Submission.SparkProperties)) {
		for _, r := range fetch.References("", map[string]string{key: stored.Submission.SparkProperties[key]}) {
			all = append(all, scheduleUpload{r, key})
		}
	}
	return all, nil
}

// printEarlierUploads compares a schedule's uploads before and after an update. It names the files that the update has
// removed, and those that it has kept without being asked for them, because they may be old code. requested is the
// update as the user gave it, with local paths.
func printEarlierUploads(c *cobra.Command, before, after []scheduleUpload, requested api.ScheduleUpdate) {
	var kept, removed []string
	for _, old := range before {
		name := old.NameOrAlias()
		// namedAgain means that the update names the file, or its property, again.
		_, namedAgain := requested.SparkProperties[old.key]
		namedAgain = namedAgain || (old.key == "" && requested.AppResource != nil)
		// A directory in --files is stored among the archives, so look for its name as well.
		if files := requested.SparkProperties[sparkconf.Files.Name]; files != nil {
			namesFile := func(entry string) bool { return filepath.Base(entry) == name || strings.HasSuffix(entry, "#"+name) }
			namedAgain = namedAgain || slices.ContainsFunc(sparkconf.ParseList(*files), namesFile)
		}
		switch {
		case !slices.ContainsFunc(after, func(u scheduleUpload) bool { return u.NameOrAlias() == name }):
			removed = append(removed, cli.Plain(name))
		case !namedAgain && slices.Contains(after, old):
			kept = append(kept, cli.Plain(name))
		}
	}
	if len(kept) > 0 {
		c.PrintErrf("kept from earlier uploads: %s. To replace them, repeat their options, such as --py-files\n", strings.Join(kept, ", "))
	}
	if len(removed) > 0 {
		c.PrintErrf("removed from the schedule: %s\n", strings.Join(removed, ", "))
	}
}
