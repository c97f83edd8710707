package upload

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
)

// Prune deletes the records of a user's files, except those of schedules and unfinished drivers, and returns the
// deleted ones. The nodes remove their copies in the background.
func (s *Store) Prune(ctx context.Context, req propose.Request) ([]fsm.File, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	stamp := propose.Stamp(s.cfg.Clock(), "prune files", req.Key)
	// The files are gone when a retry arrives, so have the state keep their list. A retry finds it in FirstAnswer.
	stamp.Answer = &fsmpb.Answer{Id: stamp.RequestID[:]}
	r, err := propose.Traced(ctx, req.Trace, s.cfg.Log, fsmpb.NumberPruneFiles, stamp, &fsmpb.PruneFiles{User: req.User})
	if err != nil {
		return nil, err
	}
	if r.FirstAnswer != nil {
		r.Files = r.FirstAnswer.Files
	}
	if fsm.Code(r.Code) == fsm.CodeOK && len(r.Files) == 0 {
		return nil, &fsm.RefusedError{
			Code:    fsm.CodeConflict,
			Message: "an earlier request with this key deleted files, but their list is no longer kept; use a new key",
		}
	}
	var deleted []fsm.File
	for _, f := range r.Files {
		deleted = append(deleted, fsm.File{SHA256: f.Sha256, User: req.User, Size: f.Size})
	}
	return deleted, fsm.ResultError(r)
}
