package testcluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// Every node lists the agents with what runs there, also when two
// nodes of three are gone, and when the Mesos master is.
func TestAgentsAreListedWithoutALeaderAndWithoutMesos(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		leader := h.WaitReady()
		id := h.Submit(leader, testcluster.Submission{Key: "d", Command: h.Journal.RunUntilEnd("d")})
		h.WaitDriverState(id, fsm.DriverRunning)
		h.register(application("app"))
		h.scale("app", 2)
		h.running("app", 2)
		h.ok("POST", "/v1/apps/app/exclude", api.AppExclude{Host: "127.0.0.1", Reason: "noisy"}, nil)
		everywhere := func(what string, wrong func(l *api.AgentList) bool) {
			t.Helper()
			for _, n := range h.Running() {
				h.Try(what+" at "+n.ID, func(ctx context.Context) error {
					var list api.AgentList
					status, body, err := n.Get(ctx, "/v1/agents", false)
					if err != nil || status != 200 {
						return fmt.Errorf("got status %d, body %s, error %w, want 200", status, body, err)
					}
					if err := json.Unmarshal([]byte(body), &list); err != nil || list.States[api.AgentActive] != 2 || list.Excluded != 2 || runs(&list) != "1 driver, 2 executors" || wrong(&list) {
						return fmt.Errorf("got %s, error %w, want 2 active, excluded agents with 1 driver and 2 executors", body, err)
					}
					status, page, err := n.Get(ctx, "/agents", true)
					if err != nil || status != 200 || !strings.Contains(page, id) || !strings.Contains(page, "app?executor=1&amp;id=app") {
						return fmt.Errorf("got status %d, page %s, error %w, want 200 with the driver and executor 1", status, page, err)
					}
					return nil
				})
			}
		}
		served := func(l *api.AgentList) bool {
			cpus, mem := l.Resources[0], l.Resources[1]
			return l.Problem != "" || cpus.Total != 512 || cpus.Ours != 2.1 || cpus.Free != 509.9 || mem.Ours == 0 || mem.Others != 0
		}
		everywhere("the agents", served)
		leader.Crash()
		h.WaitReady().Crash()
		everywhere("the agents without a leader", served)
		h.Mesos.StopMaster()
		everywhere("the agents without Mesos", func(l *api.AgentList) bool { return l.Problem == "" || l.FromLog })
	})
}

func runs(l *api.AgentList) string {
	drivers, executors := 0, 0
	for i := range l.Agents {
		drivers, executors = drivers+len(l.Agents[i].Drivers), executors+len(l.Agents[i].Executors)
	}
	return fmt.Sprintf("%d driver, %d executors", drivers, executors)
}
