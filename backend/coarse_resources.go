package backend

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// amount is how much of a scalar resource an executor needs.
type amount struct {
	name string
	n    int64
}

// need is what an executor takes from an offer.
type need struct {
	cores, mem int64 // cores 0: what the offer has
	gpus       int64
	custom     []amount // other resources
}

// need of an executor with a resource profile, which inherits no custom resources.
func (s *Settings) need(t *fsm.ProfileTotal) need {
	n := need{cores: cmp.Or(t.Cores, s.ExecutorCores), mem: cmp.Or(t.MemMib, s.MemoryMiB), gpus: t.Gpus}
	if t.Profile == 0 {
		n.gpus, n.custom = cmp.Or(t.Gpus, s.ExecutorGPUs), s.custom
	} else {
		n.custom, _ = parseAmounts(t.Resources) // CompleteTotals has checked it
	}
	return n
}

// lacks reports whether an offer has too little of a custom resource.
func (n *need) lacks(resources []mesos.Resource) bool {
	for _, r := range n.custom {
		if mesosutil.ScalarSum(resources, r.name) < float64(r.n) {
			return true
		}
	}
	return false
}

// parseAmounts reads resources in Mesos' notation: fpga:1;nic:2.
func parseAmounts(text string) (out []amount, err error) {
	if text == "" {
		return nil, nil
	}
	for item := range strings.SplitSeq(text, ";") {
		name, value, _ := strings.Cut(item, ":")
		n, err := strconv.ParseInt(value, 10, 32)
		if err != nil || n < 1 || !customName(name) {
			return nil, &InvalidError{Key: "resources", Value: text, Reason: "must have the form name:amount;name:amount, without cpus, mem, gpus and ports"}
		}
		out = append(out, amount{name, n})
	}
	return out, nil
}

func customName(name string) bool {
	switch name {
	case "", "cpus", "mem", sparkGPU, mesosGPU, mesosutil.PortsResource:
		return false
	}
	return !strings.ContainsAny(name, ";:")
}

// least returns the size of the smallest executor of a profile that is launched under a limit.
func (s *Settings) least(t *fsm.ProfileTotal) fsm.Usage {
	n := s.need(t)
	return fsm.UsageOf(cmp.Or(float64(n.cores), math.Ceil(s.taskCPUs), 1), n.mem)
}
