package schedules

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// 'schedule update --upload' keeps the earlier uploads that the update does not replace. This file tells the user which
// uploads the schedule has kept, and which it has lost.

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
		// repeated means that the update names the file, or its property, again.
		_, repeated := requested.SparkProperties[old.key]
		repeated = repeated || (old.key == "" && requested.AppResource != nil)
		// A directory in --files is stored among the archives, so look for its name as well.
		if files := requested.SparkProperties[sparkconf.Files.Name]; files != nil {
			listed := func(entry string) bool { return filepath.Base(entry) == name || strings.HasSuffix(entry, "#"+name) }
			repeated = repeated || slices.ContainsFunc(sparkconf.ParseList(*files), listed)
		}
		switch {
		case !slices.ContainsFunc(after, func(u scheduleUpload) bool { return u.NameOrAlias() == name }):
			removed = append(removed, cli.Plain(name))
		case !repeated && slices.Contains(after, old):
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
