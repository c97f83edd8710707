package schedules

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/jobs"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// 'schedule export' and 'schedule apply' let users keep their schedules in a file; file.go has its format.

// newScheduleExport returns the 'schedule export' command.
func newScheduleExport() *cobra.Command {
	c := cli.ClientCommand("export [NAME…]", "Print schedules as a file for 'schedule apply'", cobra.ArbitraryArgs,
		func(ctx context.Context, cl *client.Client, names []string, _ bool) error {
			exportAll := len(names) == 0
			if exportAll {
				list, err := cl.Schedules(ctx)
				if err != nil {
					return err
				}
				for _, s := range list.Schedules {
					names = append(names, s.Name)
				}
			}
			slices.Sort(names)
			var schedules []fileSchedule
			for _, name := range slices.Compact(names) {
				s, err := cl.ScheduleDefinition(ctx, name)
				if exportAll && cli.IsNotFound(err) { // deleted in the meantime
					continue
				}
				if err != nil {
					return err
				}
				schedules = append(schedules, fileSchedule{Name: name, NewSchedule: *s})
			}
			return writeFile(os.Stdout, schedules...)
		})
	c.Long = `Prints the named schedules, or all of them, as JSON that you can keep in version control. The file says when each schedule
runs and what it submits. It leaves out the owner, the runs, and whether the schedule is paused.

Secrets are hidden, so the file alone cannot recreate a schedule that has any.`
	c.Example = "  ha-dispatcher schedule export > schedules.json"
	return c
}

// newScheduleApply returns the 'schedule apply' command.
//
// It has the server check and compare every schedule before it changes any, so a mistake in the file changes no
// schedule. The changes themselves are not atomic. Each carries the revision that was compared, and so fails if the
// schedule has changed in the meantime.
func newScheduleApply() *cobra.Command {
	var dryRun, upload, yes bool
	var c *cobra.Command // declared first, because the action refers to it
	c = cli.ClientCommand("apply FILE", "Create and change schedules from a file", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			schedules, err := readScheduleFile(args[0])
			if err != nil {
				return cli.UsageError("%v", err)
			}
			original := slices.Clone(schedules) // without the references that --upload adds
			if upload {
				if err := uploadForSchedules(ctx, c, cl, schedules, filepath.Dir(args[0]), dryRun); err != nil {
					return err
				}
			}
			diffs, err := diffSchedules(ctx, cl, schedules)
			if err != nil {
				return err
			}
			if err := checkReferences(ctx, cl, original, diffs); err != nil {
				return err
			}
			if !dryRun && !yes {
				changed := slices.DeleteFunc(slices.Clone(diffs), func(d *api.ScheduleDiff) bool { return len(d.Changes) == 0 })
				if err := confirmChanges(ctx, cl, changed...); err != nil {
					return err
				}
			}
			for i, d := range diffs {
				if !dryRun && len(d.Changes) > 0 {
					if _, err := cl.SetSchedule(ctx, d.Name, schedules[i].NewSchedule, d.Revision); err != nil {
						return fmt.Errorf("%s: %w\nonly the schedules before it were applied; it is safe to apply the file again",
							d.Name, err)
					}
				}
				if !asJSON {
					writeScheduleDiff(os.Stdout, d, dryRun)
				}
			}
			if asJSON {
				return cli.PrintJSON(os.Stdout, diffs)
			}
			return nil
		})
	c.Long = `Creates and changes schedules so that they match a file. If FILE is -, it reads standard input. It checks all schedules
before it changes any. It never deletes, pauses or resumes a schedule, and never starts a run.

The file is JSON, as 'schedule export' prints it: an object with a list under the key "schedules". Each schedule needs "name"
and "cron", and can have "timezone", "overlap", "catchUp", "jitter", "keep", "appResource", "mainClass", "appArgs",
"sparkProperties", "environmentVariables" and "clientSparkVersion". If you omit a key, that setting goes back to its default.

In an exported file, secrets are redacted. If you leave a redacted value unchanged, the schedule keeps the stored secret. If
you edit the value, write the real secret into it.`
	c.Example = `  # See what would change, and then change it
  ha-dispatcher schedule apply schedules.json --dry-run
  ha-dispatcher schedule apply schedules.json`
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the file and show what would change, without changing anything")
	c.Flags().BoolVarP(&yes, "yes", "y", false, yesUsage)
	uploadFlag := c.Flags().Bool("upload", false,
		"upload the local files that the schedules name; relative paths start at the directory of FILE")
	// Read --upload before a context can set it. A context's default must not apply here, because the paths in an
	// export are on the agents.
	c.PreRun = func(*cobra.Command, []string) { upload = *uploadFlag }
	c.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	return c
}

// uploadForSchedules uploads the local files of the schedules, and changes the schedules in place to refer to the
// uploads. Relative paths start at dir.
func uploadForSchedules(ctx context.Context, c *cobra.Command, cl *client.Client,
	schedules []fileSchedule, dir string, dryRun bool) (err error) {
	meter := jobs.NewUploadMeter(c, dryRun)
	defer meter.Clear()
	options := client.UploadOptions{Dir: dir, DryRun: dryRun, Progress: meter.Show}
	for i, s := range schedules {
		if schedules[i].Submission, err = cl.Upload(ctx, s.Submission, options); err != nil {
			return fmt.Errorf("%s: %s: %w\nnothing was changed", s.Position, cli.Plain(s.Name), err)
		}
	}
	return nil
}

// checkReferences returns an error if a new schedule refers to a file that the user has not uploaded to this cluster,
// as happens with an export from another cluster. diffs[i] belongs to schedules[i].
func checkReferences(ctx context.Context, cl *client.Client, schedules []fileSchedule, diffs []*api.ScheduleDiff) error {
	listUploads := sync.OnceValues(func() (*api.FileList, error) { return cl.Files(ctx) })
	var problems []error
	for i, s := range schedules {
		if diffs[i].Revision != "" { // the schedule exists, and its files may be another user's
			continue
		}
		lists := append(slices.Sorted(maps.Values(s.Submission.SparkProperties)), s.Submission.AppResource)
		refs, _ := uploadref.ParseLists(lists...) // diffSchedules has had the server validate the references
		for _, r := range refs {
			ownUploads, err := listUploads()
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(ownUploads.Files, func(f api.StoredFile) bool { return f.SHA256 == r.SHA256 }) {
				problems = append(problems, fmt.Errorf("%s: %s: you have not uploaded this version of %s to this cluster; replace its reference with its path, and add --upload",
					s.Position, cli.Plain(s.Name), cli.Plain(r.Name)))
			}
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("%w\nnothing was changed", errors.Join(problems...))
	}
	return nil
}

// readScheduleFile reads and parses the file at path, or standard input if path is "-".
func readScheduleFile(path string) ([]fileSchedule, error) {
	read := textfile.ReadRaw
	if path == "-" {
		path, read = "stdin", func(string) ([]byte, error) { return textfile.ReadAll(os.Stdin) }
	}
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	return parseFile(path, data)
}

// diffSchedules has the server validate each schedule and compare it with the stored one. It returns one diff for each
// schedule, or an error that lists all those that the server rejects. Any other failure ends the check.
func diffSchedules(ctx context.Context, cl *client.Client, schedules []fileSchedule) ([]*api.ScheduleDiff, error) {
	diffs := []*api.ScheduleDiff{}
	var problems []error
	for _, s := range schedules {
		d, err := cl.DiffSchedule(ctx, s.Name, s.NewSchedule)
		var apiErr *client.APIError
		// A file may include schedules that the user must not change, as long as it leaves them as they are.
		if errors.As(err, &apiErr) && apiErr.Status == http.StatusForbidden {
			if same := emptyDiffIfUnchanged(ctx, cl, &s); same != nil {
				d, err = same, nil
			}
		}
		rejections := []int{http.StatusBadRequest, http.StatusForbidden, http.StatusRequestEntityTooLarge}
		if errors.As(err, &apiErr) && slices.Contains(rejections, apiErr.Status) {
			problems = append(problems, fmt.Errorf("%s: %s: %s", s.Position, cli.Plain(s.Name), cli.Plain(apiErr.Message)))
			continue
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %s: %w", s.Position, cli.Plain(s.Name), err))
			break
		}
		for _, w := range d.Warnings {
			cli.PrintWarnings([]string{s.Name + ": " + w})
		}
		diffs = append(diffs, d)
	}
	if len(problems) > 0 {
		return nil, fmt.Errorf("%w\nnothing was changed", errors.Join(problems...))
	}
	return diffs, nil
}

// emptyDiffIfUnchanged returns an empty diff if a schedule equals its current export, and otherwise nil. Unlike the
// server's diff, it needs no permission to change the schedule.
func emptyDiffIfUnchanged(ctx context.Context, cl *client.Client, s *fileSchedule) *api.ScheduleDiff {
	stored, err := cl.ScheduleDefinition(ctx, s.Name)
	if err != nil || !equalSchedules(*stored, s.NewSchedule) {
		return nil
	}
	current, err := cl.Schedule(ctx, s.Name)
	if err != nil {
		return nil
	}
	return &api.ScheduleDiff{Name: s.Name, Revision: current.Revision, Changes: []api.FieldChange{}}
}

// writeScheduleDiff writes whether a schedule is created, changed or unchanged. In a dry run, it also lists the changed
// fields.
func writeScheduleDiff(w io.Writer, d *api.ScheduleDiff, dryRun bool) {
	verb := "changed"
	if d.Revision == "" { // only a schedule that exists has a revision
		verb = "created"
	}
	switch {
	case len(d.Changes) == 0:
		fmt.Fprintln(w, d.Name, "is unchanged")
	case !dryRun:
		fmt.Fprintln(w, d.Name, "is", verb)
	default:
		fmt.Fprintln(w, d.Name, "would be", verb)
		for _, c := range d.Changes {
			// Two different values look the same only if the server has redacted them.
			if c.Old != nil && c.New != nil && *c.Old == *c.New {
				fmt.Fprintf(w, "  ~ %s: a secret changes\n", cli.Plain(c.Field))
				continue
			}
			if c.Old != nil {
				fmt.Fprintf(w, "  - %s: %s\n", cli.Plain(c.Field), cli.Plain(*c.Old))
			}
			if c.New != nil {
				fmt.Fprintf(w, "  + %s: %s\n", cli.Plain(c.Field), cli.Plain(*c.New))
			}
		}
	}
}
