package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestARepeatedRestoreWaitsForTheLeaderTasksOfTheFirst(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		s := c.Leader().Store()
		var archive bytes.Buffer
		assert.ErrorIs(t, "save", s.SaveSnapshot(c.Ctx(), &archive), nil)
		var started, ended atomic.Bool
		go func() {
			_ = s.RunWhileLeader(t.Context(), func(ctx context.Context, _ uint64) error { // it ends with the test
				started.Store(true)
				<-ctx.Done()
				time.Sleep(2 * time.Second)
				ended.Store(true)
				return nil
			})
		}()
		c.Until("the task to start", started.Load)
		hasty, cancel := context.WithTimeout(c.Ctx(), time.Second)
		defer cancel()
		err := s.RestoreSnapshot(hasty, bytes.NewReader(archive.Bytes()))
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("the first restore returned %v, want a timeout without an effect", err)
		}
		assert.ErrorIs(t, "the second restore", s.RestoreSnapshot(c.Ctx(), &archive), nil)
		if !ended.Load() {
			t.Error("the state was replaced while a leader task was running")
		}
	})
}
