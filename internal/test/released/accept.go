package released

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Accepter is a node of a Replicated.
type Accepter interface {
	AcceptNewLogic(context.Context) (atRisk string, err error)
}

// AcceptLogic does what an operator would for a node that must replay the log of another build. The recorded nodes were killed
// for that purpose. It returns at once, and keeps trying until the cluster serves or ctx ends.
func AcceptLogic(ctx context.Context, node Accepter) {
	go func() {
		for retry.Sleep(ctx, 100*time.Millisecond) {
			if _, err := node.AcceptNewLogic(ctx); err == nil {
				return
			}
		}
	}()
}
