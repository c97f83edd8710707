package backend

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// amount is how much of a custom scalar resource an executor needs.
type amount struct {
	name     string
	quantity int64
}

// need is what one executor takes from an offer.
type need struct {
	cores, memMiB int64 // 0 cores means all that the offer has
	gpus          int64
	custom        []amount // resources other than cores, memory, GPUs and ports
}

// need returns what an executor of a resource profile needs. Cores and memory default to the application's. GPUs and
// custom resources do so only for the default profile.
func (s *Settings) need(t *fsm.ProfileTotal) need {
	n := need{cores: cmp.Or(t.Cores, s.executorCores), memMiB: cmp.Or(t.MemMib, s.MemoryMiB), gpus: t.Gpus}
	if t.Profile == 0 {
		n.gpus = cmp.Or(t.Gpus, s.ExecutorGPUs)
		n.custom = s.customResources
	} else {
		n.custom, _ = parseAmounts(t.Resources) // CompleteTotals has checked it
	}
	return n
}

// lacksCustom reports whether resources has too little of one of the custom resources in n.
func (n *need) lacksCustom(resources []mesos.Resource) bool {
	return slices.ContainsFunc(n.custom, func(r amount) bool { return mesosutil.ScalarSum(resources, r.name) < float64(r.quantity) })
}

// parseAmounts parses custom resources in Mesos' notation, such as fpga:1;nic:2. Each amount must be a positive
// integer. The error is an *InvalidError.
func parseAmounts(text string) (out []amount, err error) {
	if text == "" {
		return nil, nil
	}
	for item := range strings.SplitSeq(text, ";") {
		name, value, _ := strings.Cut(item, ":")
		n, err := strconv.ParseInt(value, 10, 32)
		if err != nil || n < 1 || !isCustomResource(name) {
			return nil, &InvalidError{
				Key: "resources", Value: text, Reason: "must have the form name:amount;name:amount, without cpus, mem, gpus and ports",
			}
		}
		out = append(out, amount{name, n})
	}
	return out, nil
}

// isCustomResource reports whether name is valid for a custom resource. Resources that have properties of their own are
// not custom.
func isCustomResource(name string) bool {
	switch name {
	case "", "cpus", "mem", sparkGPU, mesosGPU, mesosutil.PortsResource:
		return false
	}
	return !strings.ContainsAny(name, ";:")
}

// minExecutorUsage returns the minimum that an executor of a profile counts against a limit. One without a fixed number
// of cores can shrink to those of a single task.
func (s *Settings) minExecutorUsage(t *fsm.ProfileTotal) fsm.Usage {
	n := s.need(t)
	return fsm.UsageOf(cmp.Or(float64(n.cores), math.Ceil(s.taskCPUs), 1), n.memMiB)
}
