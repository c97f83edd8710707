package proposal

import (
	"context"
	"testing"
)

func TestAGroupThatExceedsTheWindowEntersAnEmptyOne(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // it must not have to wait
	if _, err := NewWindow().Acquire(ctx, func() Size { return Size{Bytes: windowBytes + 1} }); err != nil {
		t.Errorf("it would wait for ever: %v", err)
	}
}
