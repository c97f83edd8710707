package mesosutil

import (
	"cmp"
	"math"
	"sort"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/roles"
)

// This file has the arithmetic of a task's resources: summing and partitioning the scalar resources of an offer, the
// roles for which they are reserved, and how much memory to request for a JVM. Port ranges are partitioned in ports.go.

// Mesos stores scalar quantities as fixed-point numbers with three decimals
// (`convertToFixed` in its resource code). Calculating in the same unit makes
// 0.1+0.2 cpus equal to 0.3 cpus, so an exact fit is never missed.
const (
	scalarUnitsPerOne = 1000
	maxScalarUnits    = math.MaxInt64 / 2 // low enough that the sum of two quantities cannot overflow
)

// toUnits converts a scalar quantity to thousandths. It maps NaN to 0, and clamps the result to ±maxScalarUnits.
func toUnits(v float64) int64 {
	switch v *= scalarUnitsPerOne; {
	case math.IsNaN(v):
		return 0
	case v >= maxScalarUnits:
		return maxScalarUnits
	case v <= -maxScalarUnits:
		return -maxScalarUnits
	}
	return int64(math.Round(v))
}

// fromUnits converts thousandths back to a scalar quantity.
func fromUnits(u int64) float64 { return float64(u) / scalarUnitsPerOne }

// ScalarSum returns the sum of all scalar resources with this name, over all
// roles and reservations, rounded to Mesos' three decimals.
func ScalarSum(resources []mesos.Resource, name string) float64 {
	var sum int64
	for i := range resources {
		if r := &resources[i]; r.Name == name && isScalar(r) {
			sum = min(sum+toUnits(r.Scalar.Value), maxScalarUnits)
		}
	}
	return fromUnits(sum)
}

// RangeValues returns all ranges of all resources with this name, in their
// order.
func RangeValues(resources []mesos.Resource, name string) []mesos.Value_Range {
	var out []mesos.Value_Range
	for i := range resources {
		if r := &resources[i]; r.Name == name && r.Ranges != nil {
			out = append(out, r.Ranges.Range...)
		}
	}
	return out
}

// NewScalarResource returns a SCALAR resource. An empty role means the default
// role "*", which cannot be reserved, so the reservation is then ignored.
// Frameworks with the RESERVATION_REFINEMENT capability must use the resources
// of an offer instead (PartitionResources keeps their reservation stack).
func NewScalarResource(name string, amount float64, role string, reservation *mesos.Resource_ReservationInfo) mesos.Resource {
	role = cmp.Or(role, mesos.DefaultRole)
	r := mesos.Resource{
		Name:   name,
		Type:   mesos.SCALAR.Enum(),
		Scalar: &mesos.Value_Scalar{Value: amount},
		Role:   &role,
	}
	if role != mesos.DefaultRole {
		r.Reservation = reservation
	}
	return r
}

// PartitionOrder determines which resources of an offer are used first.
type PartitionOrder int

const (
	// OfferOrder uses resources in the order of the offer, as Spark does. The
	// Mesos master then determines whether shared or reserved ones go first.
	OfferOrder PartitionOrder = iota
	// ReservedFirst uses resources reserved for a role before unreserved ones,
	// which leaves the shared part of the cluster to others. Otherwise, it
	// keeps the order of the offer.
	ReservedFirst
)

// PartitionResources takes amount out of the scalar resources called name, and
// returns what remains and what was taken. Each piece keeps everything that
// Mesos compares when it checks an ACCEPT: role, reservation or reservation
// stack, allocation info, provider id, revocable, shared and disk.
//
// Amounts are rounded to thousandths. If the resources do not suffice, all of
// them are taken without an error, so check ScalarSum first. If amount is not a
// positive number, nothing is taken. An entry that Mesos does not allow to be
// split (persistent volume, shared resource, MOUNT or BLOCK disk) is taken
// whole if it fits into the amount still needed, and skipped otherwise. Scalar
// entries of any name that are empty are dropped from remaining; other kinds of
// resources are kept.
//
// The input is not changed, but the results share its nested messages, so treat
// both as read-only.
//
//	[cpus(*):1 cpus(role2):1] wanting 1.5
//	  used      [cpus(*):1 cpus(role2):0.5]
//	  remaining [cpus(role2):0.5]
//
// Difference from Spark 3.5.1: there, a piece keeps only its role and one
// reservation, so offers with refined reservations or allocation info cannot be
// accepted.
func PartitionResources(resources []mesos.Resource, name string, amount float64, order PartitionOrder) (remaining, used []mesos.Resource) {
	// available[i] is what is left of resources[i], in thousandths. It is 0 for a resource that is not a scalar.
	available := make([]int64, len(resources))
	for i := range resources {
		if isScalar(&resources[i]) {
			available[i] = toUnits(resources[i].Scalar.Value)
		}
	}
	wanted := toUnits(amount)
	for _, i := range orderOfUse(resources, order) {
		r := &resources[i]
		if wanted <= 0 {
			break
		}
		if r.Name != name || available[i] <= 0 || (!isDivisible(r) && available[i] > wanted) {
			continue
		}
		take := min(wanted, available[i])
		used = append(used, withScalar(r, take))
		wanted -= take
		available[i] -= take
	}
	for i := range resources {
		r := &resources[i]
		switch {
		case !isScalar(r):
			remaining = append(remaining, *r)
		case available[i] > 0:
			remaining = append(remaining, withScalar(r, available[i]))
		}
	}
	return remaining, used
}

// orderOfUse returns the indexes of resources in the order in which PartitionResources takes from them.
func orderOfUse(resources []mesos.Resource, order PartitionOrder) []int {
	idx := make([]int, len(resources))
	for i := range idx {
		idx[i] = i
	}
	if order == ReservedFirst {
		sort.SliceStable(idx, func(a, b int) bool {
			return isReserved(&resources[idx[a]]) && !isReserved(&resources[idx[b]])
		})
	}
	return idx
}

// isScalar reports whether r has the type SCALAR and a value.
func isScalar(r *mesos.Resource) bool {
	return r.Scalar != nil && r.GetType() == mesos.SCALAR
}

// isDivisible reports whether Mesos lets a framework use only a part of r.
func isDivisible(r *mesos.Resource) bool {
	if r.Shared != nil {
		return false
	}
	if d := r.Disk; d != nil {
		if d.Persistence != nil {
			return false
		}
		if s := d.Source; s != nil && (s.Type == mesos.Resource_DiskInfo_Source_MOUNT || s.Type == mesos.Resource_DiskInfo_Source_BLOCK) {
			return false
		}
	}
	return true
}

// withScalar returns a shallow copy of r whose quantity is units, in thousandths.
func withScalar(r *mesos.Resource, units int64) mesos.Resource {
	c := *r
	c.Scalar = &mesos.Value_Scalar{Value: fromUnits(units)}
	return c
}

// ResourceRole returns the role of a resource: that of the innermost
// reservation if it has a reservation stack, otherwise its role field,
// otherwise "*".
func ResourceRole(r *mesos.Resource) string {
	if n := len(r.Reservations); n > 0 {
		if role := r.Reservations[n-1].GetRole(); role != "" {
			return role
		}
	}
	return cmp.Or(r.GetRole(), mesos.DefaultRole)
}

// isReserved reports whether r is reserved for a role other than "*".
func isReserved(r *mesos.Resource) bool { return ResourceRole(r) != mesos.DefaultRole }

// ResolveRole parses `spark.mesos.role`, the role with which a framework
// subscribes. "" and "*" mean the default role "*"; any other text must be a
// Mesos role, possibly hierarchical.
//
//	role := "*" | part ("/" part)*
//
// A part must not be empty, ".", ".." or "*", start with "-" or contain spaces.
// The error is a *ParseError.
func ResolveRole(text string) (string, error) {
	if text == "" {
		return mesos.DefaultRole, nil
	}
	if err := checkLength("role", text); err != nil {
		return "", err
	}
	role, err := roles.Parse(text)
	if err != nil {
		return "", &ParseError{Kind: "role", Item: text, Reason: err.Error()}
	}
	return role, nil
}

const (
	// minMemoryOverheadMiB is the minimum that Spark adds to a JVM's heap.
	minMemoryOverheadMiB = 384
	// DefaultMemoryOverheadFactor is the fraction of the heap that Spark adds.
	DefaultMemoryOverheadFactor = 0.1
)

// MemoryOverheadMiB returns how much memory, in MiB, a container needs in
// addition to a heap of heapMiB: explicit if given, otherwise max(factor ×
// heapMiB, 384), rounded down. A negative explicit overhead counts as 0. If
// factor is negative or NaN, the minimum applies.
//
//	512 → 384    4096 → 409    10000 → 1000    1024 with explicit 512 → 512
func MemoryOverheadMiB(heapMiB int64, explicit *int64, factor float64) int64 {
	if explicit != nil {
		return max(*explicit, 0)
	}
	overhead := factor * float64(heapMiB)
	switch {
	case !(overhead > minMemoryOverheadMiB): // also NaN
		return minMemoryOverheadMiB
	case overhead >= math.MaxInt64/2:
		return math.MaxInt64 / 2
	}
	return int64(overhead)
}

// ContainerMemoryMiB returns heap plus overhead (see MemoryOverheadMiB), in
// MiB. The sum saturates instead of overflowing.
//
//	512 → 896    4096 → 4505    1024 with explicit 512 → 1536
func ContainerMemoryMiB(heapMiB int64, explicit *int64, factor float64) int64 {
	overhead := MemoryOverheadMiB(heapMiB, explicit, factor)
	if heapMiB > math.MaxInt64-overhead {
		return math.MaxInt64
	}
	return heapMiB + overhead
}
