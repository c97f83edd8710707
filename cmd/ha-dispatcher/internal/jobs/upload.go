package jobs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/local"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// UploadUsage is the help text of --upload.
const UploadUsage = "upload the application and the local files and directories of --jars, --files, --py-files and --archives"

// WithUploads uploads the local files that r names if --upload is set, and returns a request that refers to the
// uploads. Without --upload, it returns r unchanged. With dryRun, it only reports what it would upload.
func (f *DriverFlags) WithUploads(ctx context.Context, c *cobra.Command, cl *client.Client,
	r api.CreateRequest, dryRun bool) (api.CreateRequest, error) {
	if !f.Upload {
		f.warnOfLocalFiles(c, r.AppResource, r.SparkProperties)
		return r, nil
	}
	warnOfUnlistedFile(c, sparkconf.View(r.SparkProperties))
	meter := NewUploadMeter(c, dryRun)
	defer meter.Clear()
	return cl.Upload(ctx, r, client.UploadOptions{DryRun: dryRun, Progress: meter.Show})
}

// UpdateWithUploads is like WithUploads, for an update of the named schedule.
func (f *DriverFlags) UpdateWithUploads(ctx context.Context, c *cobra.Command, cl *client.Client,
	name string, u api.ScheduleUpdate) (api.ScheduleUpdate, error) {
	if !f.Upload {
		f.warnOfLocalFiles(c, *cmp.Or(u.AppResource, new("")), valuesOf(u.SparkProperties))
		return u, nil
	}
	meter := NewUploadMeter(c, false)
	defer meter.Clear()
	return cl.UploadForUpdate(ctx, name, u, client.UploadOptions{Progress: meter.Show})
}

// valuesOf returns the properties that an update sets, and leaves out those that it removes.
func valuesOf(changes map[string]*string) map[string]string {
	out := map[string]string{}
	for key, value := range changes {
		if value != nil {
			out[key] = *value
		}
	}
	return out
}

// warnOfLocalFiles suggests --upload if a submission names files that exist on this machine, because the agents will
// look for those paths on their own disks. An explicit --upload=false silences the warning.
func (f *DriverFlags) warnOfLocalFiles(c *cobra.Command, resource string, properties map[string]string) {
	paths := local.ExistingPaths(resource, properties)
	if len(paths) == 0 || f.flags.Changed("upload") {
		return
	}
	description := cli.Plain(paths[0])
	if len(paths) > 1 {
		description += " and " + wording.Count(float64(len(paths)-1), "other file")
	}
	c.PrintErrf(
		"warning: the agents will look for %s on their own disks; add --upload to send your copy, or --upload=false if they have one\n",
		description)
}

// warnOfUnlistedFile warns if a shell command mentions a file in the working directory, but the submission lists no
// files. --upload sends only the files that are listed.
func warnOfUnlistedFile(c *cobra.Command, conf sparkconf.Conf) {
	if len(sparkconf.Files.Get(conf))+len(sparkconf.Archives.Get(conf))+len(sparkconf.URIs.Get(conf)) > 0 {
		return
	}
	for word := range strings.FieldsSeq(sparkconf.DriverCommand.Get(conf)) {
		if info, err := os.Stat(word); err == nil && info.Mode().IsRegular() && !filepath.IsAbs(word) {
			c.PrintErrf("warning: %s is not uploaded; if the command needs it, list it in --files\n", cli.Plain(word))
			return
		}
	}
}

// UploadMeter prints a line for each uploaded file. On a terminal, it also shows the progress.
type UploadMeter struct {
	out      io.Writer
	terminal bool // out is a terminal that can erase a line
	dryRun   bool
	drawn    bool // the current line shows progress, and must be erased before any other output
}

// NewUploadMeter returns a meter that prints to the standard error of c.
func NewUploadMeter(c *cobra.Command, dryRun bool) *UploadMeter {
	file, ok := c.ErrOrStderr().(*os.File)
	return &UploadMeter{
		out: c.ErrOrStderr(), dryRun: dryRun, terminal: ok && cli.IsTerminal(file) && os.Getenv("TERM") != "dumb",
	}
}

// Show prints the progress of one file. It is meant for client.UploadOptions.Progress.
func (m *UploadMeter) Show(p client.UploadProgress) {
	m.Clear()
	switch {
	case m.dryRun:
		fmt.Fprintf(m.out, "would upload %s (%s)\n", cli.Plain(p.Path), units.FormatSize(p.Size))
	case p.Stored:
		fmt.Fprintf(m.out, "uploaded %s (%s)\n", cli.Plain(p.Path), units.FormatSize(p.Size))
	case m.terminal:
		// Truncate the name, because Clear can erase only one line of the terminal.
		fmt.Fprintf(m.out, "uploading %.40s: %d%% of %s",
			cli.Plain(filepath.Base(p.Path)), 100*p.Sent/max(p.Size, 1), units.FormatSize(p.Size))
		m.drawn = true
	}
}

// Clear erases the progress of an unfinished upload from the terminal.
func (m *UploadMeter) Clear() {
	if m.drawn {
		fmt.Fprint(m.out, "\r\x1b[K") // return to the first column, and erase the line
		m.drawn = false
	}
}
