package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// The nodes of the sweep are the leader L, the other voters A and B, and the non-voter N. A link is named after its ends.
const nodeNames = "LABN"

var allLinks = []string{"LA", "LB", "AB", "LN", "AN", "BN"}

// The ways to break a link. sign is 1 to break it, and -1 to repair it.
var linkFaults = map[string]func(l *simnet.Link, sign int){
	"cut":    func(l *simnet.Link, sign int) { l.Cuts += sign },
	"narrow": func(l *simnet.Link, sign int) { l.MTUBlackholes += sign },
}

// The links of the non-voter must not matter. In the sample, counting them would make the leader look as good as B.
func TestVotersServeWhicheverLinksAreBroken(t *testing.T) {
	var all [][]string
	for set := 1; set < 1<<len(allLinks); set++ {
		var broken []string
		for i, link := range allLinks {
			if set&(1<<i) != 0 {
				broken = append(broken, link)
			}
		}
		all = append(all, broken)
	}
	for name, fault := range linkFaults {
		for _, broken := range testutil.Sample([][]string{{"LA", "BN"}}, all) {
			t.Run(name+"="+strings.Join(broken, ","), func(t *testing.T) {
				t.Parallel()
				breakLinks(t, broken, fault)
			})
		}
	}
}

// breakLinks checks that each voter serves large commands, unless it has no working link to another voter.
func breakLinks(t *testing.T, broken []string, fault func(*simnet.Link, int)) {
	var p *program
	sim.Run(t, 1, sim.DefaultHardware, func(w *sim.World) sim.Program {
		p = withDefaults(w).(*program)
		return idle{p}
	}, func(w *sim.World) {
		w.AwaitHealthy()
		nonVoter := w.AddHost()
		if err := w.AssignRole(w.LeadingHost(), nonVoter, sim.NonVoter); err != nil {
			w.Failf("%s cannot join: %v", nonVoter, err)
		}
		w.AwaitHealthy()
		hosts := append([]*sim.Host{w.LeadingHost()}, w.Others(w.LeadingHost())...)
		ends := func(link string) (a, b *sim.Host) {
			return hosts[strings.IndexByte(nodeNames, link[0])], hosts[strings.IndexByte(nodeNames, link[1])]
		}
		apply := func(sign int) {
			for _, link := range broken {
				a, b := ends(link)
				w.Net.UpdateLink(a.ID, b.ID, func(l *simnet.Link) { fault(l, sign) })
				w.Net.UpdateLink(b.ID, a.ID, func(l *simnet.Link) { fault(l, sign) })
			}
		}
		w.Logf("%s are %v", nodeNames, hosts)
		apply(1)
		var clients sync.WaitGroup
		for _, link := range allLinks {
			if a, b := ends(link); b != nonVoter && !slices.Contains(broken, link) {
				clients.Go(func() { p.checkServingLarge(a) })
				clients.Go(func() { p.checkServingLarge(b) })
			}
		}
		clients.Wait()
		apply(-1)
		w.AwaitHealthy()
	})
}

// checkServingLarge fails the simulation unless h executes a command of several packets within the promised time.
func (p *program) checkServingLarge(h *sim.Host) {
	deadline := time.Now().Add(afterOverlappingFaults)
	p.WaitFor(afterOverlappingFaults, fmt.Sprint(h, " to serve a large command"), func() error {
		return p.Call(h, "Do", time.Until(deadline), func(ctx context.Context, process *sim.Process) error {
			c := p.newCommand()
			c.Ballast = strings.Repeat("b", 2*simnet.MTU)
			_, err := p.do(ctx, process, c)
			return err
		})
	})
}
