package dispatcher

import (
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// Replace is like Submit, but the same log entry also kills the drivers of req.User that have the same name, other
// than runs of schedules. The new driver stays queued until they have ended. A refused submission kills nothing.
//
// Errors: those of Submit, and *fsm.RefusedError with CodeConflict if a quota or a pause would keep the new
// driver from taking the place of a launched one.
func (s *Service) Replace(ctx context.Context, sub launch.Submission, req Request) (Receipt, error) {
	return s.describeAndSubmit(ctx, sub, submitOptions{replace: true}, req)
}

func (s *Service) checkReplacement(d *launch.Description) error {
	if d.Name == "" || s.storedName(d) != d.Name { // different names could be stored as the same one
		return &launch.InvalidError{
			Key: launch.KeyAppName, Reason: "to replace other drivers, " +
				"a driver needs a name of at most 200 bytes that contains nothing that looks like a secret",
		}
	}
	return nil
}

// whyReplacing says what a driver that is fsm.Driver.Replacing waits for.
func whyReplacing(v *fsm.View, d *fsm.Driver) string {
	old := v.Predecessors(d)
	if len(old) == 0 { // the view is newer than d
		return "the drivers that it replaces have just ended"
	}
	why := fmt.Sprintf("it replaces %s, which has not ended yet", old[0].ID)
	if st := old[0].LastStatus(); st != nil && fsm.TaskState(st.State) == fsm.TaskUnreachable {
		why += " and whose agent is unreachable"
	}
	if len(old) > 1 {
		why += ", and " + wording.Count(float64(len(old)-1), "other driver")
	}
	return why
}
