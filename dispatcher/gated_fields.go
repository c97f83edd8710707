package dispatcher

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file keeps fields out of a SubmitDriver command while some member of the cluster is too old for them.

// gatedField is a field of a SubmitDriver command that earlier command sets don't have. An older member would drop the
// field, and its state would then differ from that of the others.
type gatedField struct {
	feature            string // the name in messages
	since, importSince uint32 // the first command sets in which submissions and imports have the field
	clear              func() // removes the field from the command
}

// gatedFields returns the gated fields that are set in c. While the cluster lacks a field's command set, a submission
// with the field is refused, and an import drops the field.
func gatedFields(c *fsmpb.SubmitDriver) (fields []gatedField) {
	if len(c.Files) > 0 {
		fields = append(fields, gatedField{"uploaded files", commandset.UploadsSince, commandset.UploadsSince, func() { c.Files = nil }})
	}
	if c.Replace {
		fields = append(fields, gatedField{
			"replacing drivers", commandset.ReplaceSince, commandset.ReplaceSince, func() { c.Replace = false },
		})
	}
	if c.NamedRun != nil {
		fields = append(fields, gatedField{"run names", commandset.NamedRunsSince, commandset.NamedRunsSince, func() { c.NamedRun = nil }})
	}
	if c.TimeLimits != nil {
		fields = append(fields, gatedField{
			"time limits", commandset.TimeLimitsSince, commandset.ImportedLimitsSince, func() { c.TimeLimits = nil },
		})
	}
	return fields
}

// requireGatedFields refuses a submission with a field that some member would drop. If a task user is configured, it
// also refuses every submission while some member, as the leader, would run the driver as the wrong user.
func (s *Service) requireGatedFields(ctx context.Context, c *fsmpb.SubmitDriver) error {
	if s.cfg.Launch.TaskUser != "" {
		if err := s.requireCommandSet(ctx, commandset.TaskUserSince, sparkconf.TaskUser.Name); err != nil {
			return err
		}
	}
	for _, f := range gatedFields(c) {
		if err := s.requireCommandSet(ctx, f.since, f.feature); err != nil {
			return err
		}
	}
	return nil
}
