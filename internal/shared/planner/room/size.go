// Package room measures cores, memory and GPUs.
package room

import (
	"cmp"
	"math"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

const (
	// Unlimited is more of a resource than any cluster has.
	Unlimited = 1 << 60
	// largest bounds an amount that comes from outside, so that sums don't overflow.
	largest = 1 << 42
)

// Size is an amount of resources. Like Mesos, it counts cores in thousandths. A difference may be negative.
type Size struct{ MilliCores, MemMiB, GPUs int64 }

// Of returns the size of these amounts.
func Of(cores, memMiB, gpus float64) Size {
	whole := func(n float64) int64 { return int64(min(math.Round(n*1000)/1000, largest)) }
	return Size{whole(math.Round(cores * 1000)), whole(memMiB), whole(gpus)}
}

// OfScalar returns an amount of the Mesos resource with this name.
func OfScalar(name string, amount float64) Size {
	switch name {
	case "cpus":
		return Of(amount, 0, 0)
	case "mem":
		return Of(0, amount, 0)
	case "gpus":
		return Of(0, 0, amount)
	}
	return Size{}
}

// OfResources returns the size of Mesos resources.
func OfResources(resources []mesos.Resource) (sum Size) {
	for i := range resources {
		sum = sum.Plus(OfScalar(resources[i].Name, resources[i].Scalar.GetValue()))
	}
	return sum
}

// OfReserved returns the size of those that are reserved for a role.
func OfReserved(resources []mesos.Resource) (sum Size) {
	for i := range resources {
		if r := &resources[i]; len(r.Reservations) > 0 || r.GetRole() != "*" {
			sum = sum.Plus(OfScalar(r.Name, r.Scalar.GetValue()))
		}
	}
	return sum
}

// OfUsage returns the totals of a usage.
func OfUsage(u fsm.Usage) Size { return Of(u.TotalCores, float64(u.TotalMemMiB), 0) }

// Plus returns the sum.
func (s Size) Plus(o Size) Size {
	return Size{s.MilliCores + o.MilliCores, s.MemMiB + o.MemMiB, s.GPUs + o.GPUs}
}

// Minus returns the difference.
func (s Size) Minus(o Size) Size { return s.Plus(o.Times(-1)) }

// Excess returns how much more of each resource s has than o, or zero.
func (s Size) Excess(o Size) Size { return s.Minus(o).Max(Size{}) }

// Times returns a multiple.
func (s Size) Times(n int64) Size { return Size{n * s.MilliCores, n * s.MemMiB, n * s.GPUs} }

// Min returns the smaller amount of each resource.
func (s Size) Min(o Size) Size {
	return Size{min(s.MilliCores, o.MilliCores), min(s.MemMiB, o.MemMiB), min(s.GPUs, o.GPUs)}
}

// Max returns the larger amount of each resource.
func (s Size) Max(o Size) Size {
	return Size{max(s.MilliCores, o.MilliCores), max(s.MemMiB, o.MemMiB), max(s.GPUs, o.GPUs)}
}

// AsLimit returns s with no limit on the resources that are zero.
func (s Size) AsLimit() Size {
	return Size{cmp.Or(s.MilliCores, Unlimited), cmp.Or(s.MemMiB, Unlimited), cmp.Or(s.GPUs, Unlimited)}
}

// Contains reports whether s has enough of each resource that o needs.
func (s Size) Contains(o Size) bool {
	return max(s.MilliCores, 0) >= o.MilliCores && max(s.MemMiB, 0) >= o.MemMiB && max(s.GPUs, 0) >= o.GPUs
}

// Coverage returns the fraction of o that s has, by the scarcer of cores and memory.
func (s Size) Coverage(o Size) float64 {
	return min(float64(s.MilliCores)/float64(max(o.MilliCores, 1)), float64(s.MemMiB)/float64(max(o.MemMiB, 1)))
}

// Compare orders sizes by cores, then by memory, and then by GPUs.
func (s Size) Compare(o Size) int {
	return cmp.Or(cmp.Compare(s.MilliCores, o.MilliCores), cmp.Compare(s.MemMiB, o.MemMiB), cmp.Compare(s.GPUs, o.GPUs))
}

// Cores returns the number of cores.
func (s Size) Cores() float64 { return float64(s.MilliCores) / 1000 }

// Usage returns what an executor of this size adds to an account.
func (s Size) Usage() fsm.Usage { return fsm.UsageOf(s.Cores(), s.MemMiB) }

// Quota returns a quota with these totals. Unlimited is no limit there, and zero is the smallest one.
func (s Size) Quota() *fsm.Quota {
	q := new(fsm.Quota)
	if s.MilliCores < Unlimited/2 {
		q.TotalCores = max(s.Cores(), 0.001)
	}
	if s.MemMiB < Unlimited/2 {
		q.TotalMemMib = max(s.MemMiB, 1)
	}
	return q
}

// OfScalars returns the size of amounts by name, as Mesos reports them for a role. Those that are missing count as absent.
func OfScalars(amounts map[string]float64, absent int64) Size {
	of := func(name string) Size {
		if amount, found := amounts[name]; found {
			return OfScalar(name, amount)
		}
		return Size{absent, absent, absent}
	}
	return Size{of("cpus").MilliCores, of("mem").MemMiB, of("gpus").GPUs}
}
