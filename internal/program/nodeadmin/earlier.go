package nodeadmin

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// firstPoll is how long a server of release 0.6.0 or earlier calls a restarted member healthy without having asked it.
const firstPoll = 1200 * time.Millisecond

// AwaitSecondOpinion reports whether the server has to be asked again before the cluster may be called healthy.
// If so, it first waits until the server can know better.
func (v View) AwaitSecondOpinion(ctx context.Context) bool {
	if v.Checked || !v.CanServe() || len(v.Members) < 2 || len(v.Health().Troubled) > 0 {
		return false
	}
	return retry.Sleep(ctx, firstPoll)
}
