package fake

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Limited is a log that refuses commands of more than MaxBytes.
type Limited struct {
	*Log
	MaxBytes int
}

func (l Limited) Propose(ctx context.Context, data []byte) ([]byte, error) {
	if len(data) > l.MaxBytes {
		return nil, raftstore.ErrTooLarge
	}
	return l.Log.Propose(ctx, data)
}

func (l Limited) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return l.Propose(ctx, data)
}
