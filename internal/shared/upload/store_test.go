package upload

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// firstRequest returns the outcome of a request that reaches a new cluster before it has a leader.
func firstRequest(t *testing.T, nodes int, set uint32) error {
	c := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} }, storetest.Options{
		Nodes: nodes, Tune: func(r *raftstore.Config) { r.Version = set },
	})
	s := &Store{cfg: Config{Log: c.Nodes[0].Store(), State: c.Nodes[0].Inside().State}}
	_, err := s.linearizedView(t.Context())
	return err
}

// Clients don't retry after a conflict.
func TestUploadsAreAConflictOnlyIfAMemberIsTooOld(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			if err := firstRequest(t, nodes, commandset.UploadsSince); err != nil {
				t.Errorf("%d current nodes: got %v, want no error", nodes, err)
			}
			var refused *fsm.RefusedError
			if err := firstRequest(t, nodes, commandset.UploadsSince-1); !errors.As(err, &refused) || refused.Code != fsm.CodeConflict {
				t.Errorf("%d old nodes: got %#v, want a conflict", nodes, err)
			}
		})
	}
}
