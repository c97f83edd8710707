// Package room measures cores, memory and GPUs. A [Size] is a vector of the three, in integers, so that a sum does
// not depend on the order of its terms. Arithmetic and comparisons apply to each resource separately.
package room

import (
	"cmp"
	"math"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

const (
	// Unlimited stands for no limit on a resource. It is more than any cluster has, but leaves space for arithmetic.
	Unlimited = 1 << 60
	// maxAmount bounds an amount that comes from outside, so that sums don't overflow.
	maxAmount = 1 << 42
)

// Size is an amount of resources. Like Mesos, it counts cores in thousandths. The result of Minus may be negative in
// some resources and positive in others.
type Size struct{ MilliCores, MemMiB, GPUs int64 }

// Of returns the size of these amounts. Cores are rounded to the nearest thousandth, and memory and GPUs down to whole
// units.
func Of(cores, memMiB, gpus float64) Size {
	// Round to Mesos' precision of three decimals first, so that a float such as 1023.9999999 does not lose a unit.
	toInt := func(n float64) int64 { return int64(min(math.Round(n*1000)/1000, maxAmount)) }
	return Size{toInt(math.Round(cores * 1000)), toInt(memMiB), toInt(gpus)}
}

// OfScalar returns an amount of the Mesos resource with this name. Resources other than "cpus", "mem" and "gpus" have
// no size.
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

// OfResources returns the total size of Mesos resources, whatever their roles.
func OfResources(resources []mesos.Resource) (sum Size) {
	for i := range resources {
		sum = sum.Plus(OfScalar(resources[i].Name, resources[i].Scalar.GetValue()))
	}
	return sum
}

// OfReserved returns the total size of the Mesos resources that are reserved for a role.
func OfReserved(resources []mesos.Resource) (sum Size) {
	for i := range resources {
		if r := &resources[i]; len(r.Reservations) > 0 || r.GetRole() != "*" {
			sum = sum.Plus(OfScalar(r.Name, r.Scalar.GetValue()))
		}
	}
	return sum
}

// OfUsage returns the total cores and memory of a usage. Accounts don't count GPUs.
func OfUsage(u fsm.Usage) Size { return Of(u.TotalCores, float64(u.TotalMemMiB), 0) }

// Plus returns s + o.
func (s Size) Plus(o Size) Size {
	return Size{s.MilliCores + o.MilliCores, s.MemMiB + o.MemMiB, s.GPUs + o.GPUs}
}

// Minus returns s - o, which may be negative.
func (s Size) Minus(o Size) Size { return s.Plus(o.Times(-1)) }

// Excess returns s - o, with zero for each resource of which s has less than o.
func (s Size) Excess(o Size) Size { return s.Minus(o).Max(Size{}) }

// Times returns s multiplied by n.
func (s Size) Times(n int64) Size { return Size{n * s.MilliCores, n * s.MemMiB, n * s.GPUs} }

// Min returns the smaller amount of each resource.
func (s Size) Min(o Size) Size {
	return Size{min(s.MilliCores, o.MilliCores), min(s.MemMiB, o.MemMiB), min(s.GPUs, o.GPUs)}
}

// Max returns the larger amount of each resource.
func (s Size) Max(o Size) Size {
	return Size{max(s.MilliCores, o.MilliCores), max(s.MemMiB, o.MemMiB), max(s.GPUs, o.GPUs)}
}

// AsLimit returns s with Unlimited for each resource that is zero, which is how limits and guarantees leave out a
// resource.
func (s Size) AsLimit() Size {
	return Size{cmp.Or(s.MilliCores, Unlimited), cmp.Or(s.MemMiB, Unlimited), cmp.Or(s.GPUs, Unlimited)}
}

// Contains reports whether s has enough of each resource that o needs. A negative amount in s counts as zero, so it
// does not matter if o needs none of that resource.
func (s Size) Contains(o Size) bool {
	return max(s.MilliCores, 0) >= o.MilliCores && max(s.MemMiB, 0) >= o.MemMiB && max(s.GPUs, 0) >= o.GPUs
}

// Coverage returns the fraction of o that s has, by the scarcer of cores and memory. It is 1 or more if s has enough of
// both.
func (s Size) Coverage(o Size) float64 {
	return min(float64(s.MilliCores)/float64(max(o.MilliCores, 1)), float64(s.MemMiB)/float64(max(o.MemMiB, 1)))
}

// ShareOf returns the dominant share that s is of a total: the larger of its fractions of the cores and of the memory.
func (s Size) ShareOf(total Size) float64 {
	return max(float64(s.MilliCores)/float64(max(total.MilliCores, 1)), float64(s.MemMiB)/float64(max(total.MemMiB, 1)))
}

// Compare orders sizes by cores, then by memory, and then by GPUs.
func (s Size) Compare(o Size) int {
	return cmp.Or(cmp.Compare(s.MilliCores, o.MilliCores), cmp.Compare(s.MemMiB, o.MemMiB), cmp.Compare(s.GPUs, o.GPUs))
}

// Cores returns the number of cores, including any fraction.
func (s Size) Cores() float64 { return float64(s.MilliCores) / 1000 }

// Usage returns what an executor of this size adds to an account.
func (s Size) Usage() fsm.Usage { return fsm.UsageOf(s.Cores(), s.MemMiB) }

// Quota returns an fsm.Quota with s as its limits on total cores and memory. In a quota, zero means no limit. So an
// Unlimited resource becomes zero, and a resource that is zero or negative becomes the smallest possible limit.
func (s Size) Quota() *fsm.Quota {
	q := new(fsm.Quota)
	// An Unlimited amount stays unlimited after real amounts have been subtracted from it.
	if s.MilliCores < Unlimited/2 {
		q.TotalCores = max(s.Cores(), 0.001)
	}
	if s.MemMiB < Unlimited/2 {
		q.TotalMemMib = max(s.MemMiB, 1)
	}
	return q
}

// OfScalars returns the size of amounts by resource name, as Mesos reports them for a role. A resource that is missing
// gets the value absent, such as 0 or Unlimited.
func OfScalars(amounts map[string]float64, absent int64) Size {
	sizeOf := func(name string) Size {
		if amount, found := amounts[name]; found {
			return OfScalar(name, amount)
		}
		return Size{absent, absent, absent}
	}
	return Size{sizeOf("cpus").MilliCores, sizeOf("mem").MemMiB, sizeOf("gpus").GPUs}
}
