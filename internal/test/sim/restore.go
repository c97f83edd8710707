package sim

import (
	"context"
	"io"
	"time"
)

// Restore restores a backup through the victim. The operator often gives up halfway.
func (s Injection) Restore(archive io.Reader) error {
	limit := Pick(s.RNG, 10*time.Second, s.RNG.LogUniform(10*time.Microsecond, 100*time.Millisecond))
	return s.OperatorCall(s.Victim, "restore", limit, func(ctx context.Context, p *Process) error {
		return p.Store.RestoreSnapshot(ctx, archive)
	})
}
