package dispatcher

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// NamedRun submits a driver, unless the user's run of this name has a live one, or has succeeded in this generation.
// Receipt.Run says which it was. The errors are those of Service.Submit and Service.Replace.
type NamedRun struct {
	Run        api.NamedRun
	Submission launch.Submission
}

func (s *Service) submitRun(ctx context.Context, r NamedRun, req Request) (Receipt, error) {
	if err := r.Run.Validate(); err != nil {
		return Receipt{}, &launch.InvalidError{Key: "run", Reason: err.Error()}
	}
	// Only hashes are stored, so a name takes little room and reveals nothing.
	key := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(req.User), req.User, r.Run.Name))
	generation := sha256.Sum256([]byte(r.Run.Generation))
	run := &fsmpb.NamedRun{Key: key[:16], Generations: []uint64{binary.BigEndian.Uint64(generation[:])}}
	return s.describeAndSubmit(ctx, r.Submission, submitOptions{run: run, supersede: r.Run.Supersede, replace: r.Run.Replace}, req)
}

var runDecisions = map[fsm.Code]api.RunDecision{
	fsm.CodeOK:             api.RunStarted,
	fsm.CodeAttached:       api.RunAttached,
	fsm.CodeSucceeded:      api.RunSucceeded,
	fsm.CodeKillingRunning: api.RunStopping,
}
