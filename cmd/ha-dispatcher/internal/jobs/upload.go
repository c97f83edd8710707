package jobs

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/local"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// UploadUsage is the help text of --upload.
const UploadUsage = "upload the application and the local files and directories of --jars, --files, --py-files and --archives"

// WithUploads uploads the local files of a submission if --upload is set, and returns what to submit.
func (s *DriverFlags) WithUploads(ctx context.Context, c *cobra.Command, cl *client.Client,
	r api.CreateRequest, dryRun bool) (api.CreateRequest, error) {
	if !s.Upload {
		s.warnOfLocalFiles(c, r.AppResource, r.SparkProperties)
		return r, nil
	}
	warnOfUnlistedFile(c, sparkconf.View(r.SparkProperties))
	meter := NewUploadMeter(c, dryRun)
	defer meter.Clear()
	return cl.Upload(ctx, r, client.UploadOptions{DryRun: dryRun, Progress: meter.Show})
}

// warnOfLocalFiles points to --upload if a submission names files on this machine, unless the user has turned it off.
func (s *DriverFlags) warnOfLocalFiles(c *cobra.Command, resource string, properties map[string]string) {
	paths := local.ExistingPaths(resource, properties)
	if len(paths) == 0 || s.flags.Changed("upload") {
		return
	}
	what := cli.Plain(paths[0])
	if len(paths) > 1 {
		what += " and " + wording.Count(float64(len(paths)-1), "other file")
	}
	c.PrintErrf("warning: the agents will look for %s on their own disks; add --upload to send your copy, or --upload=false if they have one\n", what)
}

// warnOfUnlistedFile warns if a shell command has no files, but mentions one in the working directory.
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
