package sim

import (
	"context"
	"io"
	"time"
)

// Restore restores a backup through the victim. The operator often gives up halfway.
func (s Strike) Restore(archive io.Reader) error {
	limit := Pick(s.Dice, 10*time.Second, s.Dice.Between(10*time.Microsecond, 100*time.Millisecond))
	return s.Operate(s.Victim, "restore", limit, func(ctx context.Context, p *Process) error {
		return p.Store.RestoreSnapshot(ctx, archive)
	})
}
