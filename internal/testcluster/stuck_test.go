package testcluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestAKilledDriverIsStuckOnlyAfterItsGracePeriod(t *testing.T) {
	t.Parallel()
	const key = "spark.mesos.dispatcher.driver.killGracePeriod"
	for name, tc := range map[string]struct{ nodes, driver map[string]string }{
		"set by the nodes":  {nodes: map[string]string{key: "30s"}},
		"set by the driver": {nodes: map[string]string{key: "1h"}, driver: map[string]string{key: "30s"}},
	} {
		subtest(t, name, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{Conf: tc.nodes})
			leader := c.WaitReady()
			id := c.Submit(leader, testcluster.Submission{
				Key: "d", Conf: tc.driver,
				Command: c.Journal.Script(func(p *localmesos.Process, _ []string) int {
					<-p.Ctx.Done()
					return 0
				}),
			})
			c.WaitDriverState(id, fsm.DriverRunning)
			for _, n := range c.Nodes() {
				n.CutMesos()
			}
			c.Kill(leader, id)
			wantStuck := func(want bool) {
				t.Helper()
				for path, web := range map[string]bool{"/v1/drivers?stuck=true": false, "/drivers?stuck=true": true} {
					_, body, err := c.Leader().Get(c.Ctx(), path, web)
					c.Must(err)
					if got := strings.Contains(body, id); got != want {
						t.Errorf("%s lists the driver: %v, want %v", path, got, want)
					}
				}
			}
			time.Sleep(80 * time.Second)
			wantStuck(false)
			time.Sleep(20 * time.Second)
			wantStuck(true)
		})
	}
}
