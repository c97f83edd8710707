package operator_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestStatusAsksWhetherANodeCouldLeadButTransferObeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cut atomic.Bool
		c := storetest.Replicate(t, add, storetest.Options{Loopback: simnet.Loopback(t), Tune: func(cfg *raftstore.Config) {
			cfg.Fit = func(context.Context) error {
				if cut.Load() && cfg.NodeID == "n2" {
					return errors.New("no route")
				}
				return nil
			}
		}})
		c.Nodes[0].Lead()
		h := loggingHandler(t, c.Nodes[0].Store(), writeFile(t, "ann:"+token), new(testutil.LogBuffer))
		time.Sleep(5 * time.Second)
		cut.Store(true)
		if w := serve(h, "GET /cluster/status", "Bearer "+token, ""); !strings.Contains(w.Body.String(), "no route") {
			t.Errorf("the status is out of date: %s", w.Body)
		}
		if w := serve(h, "POST /cluster/leader", "Bearer "+token, `{"id": "n2"}`); w.Code != http.StatusOK {
			t.Errorf("a transfer: got %d %s, want 200", w.Code, w.Body)
		}
	})
}
