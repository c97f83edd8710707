package backendtest_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// unreadLog is a logger whose lines wait until the test ends, once it is blocked.
type unreadLog struct {
	blocked *atomic.Bool
	ended   <-chan struct{}
}

func (unreadLog) Enabled(context.Context, slog.Level) bool { return true }
func (h unreadLog) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h unreadLog) WithGroup(string) slog.Handler          { return h }

func (h unreadLog) Handle(context.Context, slog.Record) error {
	if h.blocked.Load() {
		<-h.ended
	}
	return nil
}

func TestTasksRunAlthoughNobodyReadsTheLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		log := unreadLog{new(atomic.Bool), t.Context().Done()}
		_, c := startLedger(t, ledgerConfig(), storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Logger = slog.New(log) }})
		old := c.Leader()
		log.blocked.Store(true)
		began := time.Now()
		old.Crash() // a new leader has much to log
		enter(t, c, entry{Add: []string{"1", "2", "3"}})
		wantResults(t, c, "1", "2", "3")
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the tasks took %v, want no wait for a stall to be found", took)
		}
	})
}

// No further command arrives, so only the leader's own work shows that it is stuck.
func TestALeaderWhoseProgramBlocksGivesWay(t *testing.T) {
	for _, place := range []string{"Schedule", "HasTasks", "Kill"} {
		t.Run(place, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				var armed atomic.Bool
				blockOnce := func(at string) {
					if at == place && armed.Swap(false) {
						<-t.Context().Done()
					}
				}
				p := ledgerProgram
				p.HasTasks = func(l *ledger) bool { blockOnce("HasTasks"); return ledgerProgram.HasTasks(l) }
				p.Kill = func(l *ledger) []int64 { blockOnce("Kill"); return nil }
				p.Schedule = func(l *ledger, offers []backend.WorkerOffer) []backend.TaskDescription {
					blockOnce("Schedule")
					return ledgerProgram.Schedule(l, offers)
				}
				m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
				c := backendtest.Replicate(t, m, ledgerConfig(), p, storetest.Options{})
				m.SimulateExecutors(func(ctx context.Context, cfg agent.Config) error {
					return executor.Run(ctx, executor.Config{Mesos: cfg}, sizer{})
				})
				stuck := c.Leader()
				time.Sleep(time.Minute)
				armed.Store(true)
				go c.Others(stuck)[0].Inside().Do(t.Context(), entry{Add: []string{"1"}})
				time.Sleep(15 * time.Second)
				assert.Equal(t, "whether the stuck node leads", stuck.Store().IsLeader(), false)
				assert.Equal(t, "the finished tasks", len(m.Tasks(mesos.TASK_FINISHED)), 1)
			})
		})
	}
}
