package placement

import (
	"math/rand/v2"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestDeductAgreesWithCarve(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	amount := func() float64 {
		return []float64{0, 0, 0.0004, 0.0005, 0.1, 0.2, 0.3, 1.0 / 3, 1, 1.0004, 1.0005, 2}[r.IntN(12)]
	}
	for range 500 {
		resources := []mesos.Resource{{
			Name: mesosutil.PortsResource, Type: mesos.RANGES.Enum(), Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: 1, End: 4}}},
		}}
		for range r.IntN(20) {
			name, role := []string{"cpus", "mem", "gpus", "disk"}[r.IntN(4)], []string{"", "spark"}[r.IntN(2)]
			resources = append(resources, mesosutil.NewScalarResource(name, amount(), role, nil))
		}
		a := new(agent)
		a.SetFree(resources)
		for range 20 {
			n := NewNeed(launch.Requirements{CPUs: amount(), MemMiB: amount(), GPUs: amount()})
			for range r.IntN(3) {
				n.Ports = append(n.Ports, r.Uint64N(6))
			}
			rest, _, fits := n.Carve(resources, mesosutil.ReservedFirst)
			if a.hasRoom(n) != fits {
				t.Fatalf("%+v in %v: want %v", n, resources, fits)
			}
			if fits {
				a.deduct(n)
			}
			if resources = rest; a.Free != launch.AmountsIn(rest) {
				t.Fatalf("%+v leaves %v, want %v", n, a.Free, rest)
			}
		}
	}
}
