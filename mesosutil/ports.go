package mesosutil

import (
	"fmt"
	"slices"
	"strconv"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// PortsResource is the name of the Mesos resource for port ranges.
const PortsResource = "ports"

// ManagedPortKeys returns the Spark properties whose fixed ports must be taken from an
// offer (Spark 3.5; Spark 2.2 also had `spark.executor.port`, in first place).
func ManagedPortKeys() []string { return []string{"spark.blockManager.port"} }

// WantedPorts returns the fixed ports, except 0, that the given properties ask for, in
// that order. It returns a *ParseError if a value is not a whole number from 0 to
// 65535.
func WantedPorts(conf Lookup, keys ...string) ([]uint64, error) {
	var ports []uint64
	for _, key := range keys {
		text, ok := conf(key)
		if !ok {
			continue
		}
		p, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return nil, &ParseError{Key: key, Kind: "port", Item: text, Reason: "expected a whole number from 0 to 65535"}
		}
		if p != 0 {
			ports = append(ports, p)
		}
	}
	return ports, nil
}

// CheckPorts reports whether the ranges of an offer contain all wanted ports: each
// must lie within a range (both ends included), and none may be wanted twice. It
// returns true if none are wanted.
func CheckPorts(wanted []uint64, ranges []mesos.Value_Range) bool {
	for i, p := range wanted {
		if slices.Contains(wanted[:i], p) || !inRanges(ranges, p) {
			return false
		}
	}
	return true
}

// PortUnavailableError reports that an offer lacks a wanted port.
type PortUnavailableError struct{ Port uint64 }

// Error names the missing port.
func (e *PortUnavailableError) Error() string {
	return fmt.Sprintf("port %d is not among the offered ports; check with CheckPorts before partitioning", e.Port)
}

// PartitionPortResources takes the wanted ports out of resources. For each wanted
// port, in order, used contains one `ports` resource [p,p] with the role, reservations
// and allocation info of the first entry that offers it; remaining contains all other
// ports and resources. If no ports are wanted, it returns (resources, nil). If a port
// is not offered or is wanted twice, it returns only a *PortUnavailableError.
//
//	ports(my_role):[3000-5000] ports(other):[2000-2500] wanting 2100, 4000
//	  used      ports(other):[2100-2100] ports(my_role):[4000-4000]
//	  remaining ports(my_role):[3000-3999,4001-5000] ports(other):[2000-2099,2101-2500]
//
// Difference from Spark 3.5.1: there, remaining loses all ports as soon as one is
// taken.
func PartitionPortResources(wanted []uint64, resources []mesos.Resource) (remaining, used []mesos.Resource, err error) {
	if len(wanted) == 0 {
		return resources, nil, nil
	}
	remaining = append([]mesos.Resource(nil), resources...)
	for _, p := range wanted {
		i := indexOfPort(remaining, p)
		if i < 0 {
			return nil, nil, &PortUnavailableError{Port: p}
		}
		used = append(used, withRanges(&remaining[i], []mesos.Value_Range{{Begin: p, End: p}}))
		remaining[i] = withRanges(&remaining[i], withoutPort(remaining[i].Ranges.Range, p))
	}
	// Drop the entries whose last port was taken.
	isEmpty := func(r mesos.Resource) bool { return isPorts(&r) && len(r.Ranges.Range) == 0 }
	return slices.DeleteFunc(remaining, isEmpty), used, nil
}

// isPorts reports whether r is a ports resource whose Ranges are set.
func isPorts(r *mesos.Resource) bool { return r.Name == PortsResource && r.Ranges != nil }

// indexOfPort returns the index of the first ports entry that contains p, or -1.
func indexOfPort(resources []mesos.Resource, p uint64) int {
	for i := range resources {
		if r := &resources[i]; isPorts(r) && inRanges(r.Ranges.Range, p) {
			return i
		}
	}
	return -1
}

// withoutPort returns a copy of ranges that lacks port p. A range with p in its interior is split in two.
func withoutPort(ranges []mesos.Value_Range, p uint64) []mesos.Value_Range {
	out := make([]mesos.Value_Range, 0, len(ranges)+1)
	for _, r := range ranges {
		if p < r.Begin || p > r.End {
			out = append(out, r)
			continue
		}
		if r.Begin < p {
			out = append(out, mesos.Value_Range{Begin: r.Begin, End: p - 1})
		}
		if p < r.End {
			out = append(out, mesos.Value_Range{Begin: p + 1, End: r.End})
		}
	}
	return out
}

// withRanges returns a shallow copy of r with the given ranges.
func withRanges(r *mesos.Resource, ranges []mesos.Value_Range) mesos.Resource {
	c := *r
	c.Ranges = &mesos.Value_Ranges{Range: ranges}
	return c
}

// inRanges reports whether p lies within one of the ranges, both ends included.
func inRanges(ranges []mesos.Value_Range, p uint64) bool {
	return slices.ContainsFunc(ranges, func(r mesos.Value_Range) bool { return r.Begin <= p && p <= r.End })
}
