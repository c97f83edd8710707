package dispatcher

import (
	"context"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// gatedField is a field of a submission that is set, and that earlier command sets don't have.
type gatedField struct {
	what            string
	since, imported uint32 // the command sets since which submissions and imports have it
	clear           func()
}

func gatedFields(c *fsmpb.SubmitDriver) (set []gatedField) {
	if len(c.Files) > 0 {
		set = append(set, gatedField{"uploaded files", commandset.UploadsSince, commandset.UploadsSince, func() { c.Files = nil }})
	}
	if c.Replace {
		set = append(set, gatedField{"replacing drivers", commandset.ReplaceSince, commandset.ReplaceSince, func() { c.Replace = false }})
	}
	if c.NamedRun != nil {
		set = append(set, gatedField{"run names", commandset.NamedRunsSince, commandset.NamedRunsSince, func() { c.NamedRun = nil }})
	}
	if c.TimeLimits != nil {
		set = append(set, gatedField{"time limits", commandset.TimeLimitsSince, commandset.ImportedLimitsSince, func() { c.TimeLimits = nil }})
	}
	return set
}

// checkWithoutBundles refuses a driver whose uploaded files only fit in its task as a bundle, while some member cannot serve one.
func (s *Service) checkWithoutBundles(d *launch.Description) error {
	uploads := func(p launch.KV) bool { return strings.Contains(p.Value, uploadref.Prefix) }
	if !slices.ContainsFunc(d.Properties, uploads) || s.commandSet() >= commandset.BundlesSince {
		return nil
	}
	if bundled, _ := fetch.FromConf(d.Conf()).Split(); len(bundled) == 0 {
		return nil
	}
	_, err := launch.Task(s.cfg.Launch, d, launch.Placement{FileServer: strings.Repeat("x", 72), FileToken: strings.Repeat("x", 128)})
	if err != nil {
		why := s.tooOld(commandset.BundlesSince, "for this many uploaded files")
		return &launch.InvalidError{Key: "submission", Reason: why + ", or pack the files into an archive"}
	}
	return nil
}

// requireGatedFields refuses a submission with a field that some member would drop, or that some member would run as the wrong user.
func (s *Service) requireGatedFields(ctx context.Context, c *fsmpb.SubmitDriver) error {
	if s.cfg.Launch.TaskUser != "" {
		if err := s.requireCommandSet(ctx, commandset.TaskUserSince, sparkconf.TaskUser.Name); err != nil {
			return err
		}
	}
	for _, f := range gatedFields(c) {
		if err := s.requireCommandSet(ctx, f.since, f.what); err != nil {
			return err
		}
	}
	return nil
}
