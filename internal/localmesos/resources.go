package localmesos

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file parses, converts and formats resources and attributes. Inside this package, resources have one format:
// Role is the reservation ("*" for none), and neither Reservations nor AllocationInfo is set. The format that a
// framework uses depends on its capabilities, so forFramework and fromFramework convert at the API.

const (
	// unreserved is the role of resources that are not reserved.
	unreserved = "*"
	// An offer must have at least one of these amounts (master/constants.hpp).
	minCPUs      = 0.01
	minMemoryMiB = 32
)

// parseResources parses the agent's --resources flag: name(role):value;…, where
// a value is a number, [a-b,c-d] or {x,y}.
func parseResources(text string) (mesos.Resources, error) {
	var all mesos.Resources
	for _, field := range splitFields(text) {
		name, value, ok := strings.Cut(field, ":")
		if !ok {
			return nil, fmt.Errorf("localmesos: resource %q: want name:value or name(role):value", field)
		}
		name, role := strings.TrimSpace(name), unreserved
		if open := strings.IndexByte(name, '('); open >= 0 && strings.HasSuffix(name, ")") {
			name, role = name[:open], name[open+1:len(name)-1]
			if err := validateRole(role); err != nil {
				return nil, fmt.Errorf("localmesos: resource %q: %w", field, err)
			}
		}
		v, err := parseValue(strings.TrimSpace(value))
		if err == nil && v.Type == mesos.TEXT {
			err = fmt.Errorf("%q is not a number, [a-b] or {x,y}", v.Text.Value)
		}
		if err != nil {
			return nil, fmt.Errorf("localmesos: resource %q: %w", field, err)
		}
		if name == "" {
			return nil, fmt.Errorf("localmesos: resource %q has no name", field)
		}
		r := mesos.Resource{Name: name, Role: &role, Type: &v.Type, Scalar: v.Scalar, Ranges: v.Ranges, Set: v.Set}
		if err := r.Validate(); err != nil {
			return nil, fmt.Errorf("localmesos: resource %q: %w", field, err)
		}
		all.Add1(r)
	}
	return all, nil
}

// splitFields splits a flag's value at semicolons and line breaks, and drops empty fields.
func splitFields(text string) []string {
	return slices.DeleteFunc(strings.FieldsFunc(text, func(r rune) bool { return r == ';' || r == '\n' }),
		func(s string) bool { return strings.TrimSpace(s) == "" })
}

// parseValue parses ranges such as [1-2,5], a set such as {x,y}, or a finite number. Anything else is text.
func parseValue(value string) (mesos.Value, error) {
	switch {
	case strings.HasPrefix(value, "[") && strings.HasSuffix(value, "]"):
		ranges, err := parseRanges(value[1 : len(value)-1])
		return mesos.Value{Type: mesos.RANGES, Ranges: &mesos.Value_Ranges{Range: ranges}}, err
	case strings.HasPrefix(value, "{") && strings.HasSuffix(value, "}"):
		set := []string{}
		for item := range strings.SplitSeq(value[1:len(value)-1], ",") {
			if item = strings.TrimSpace(item); item != "" {
				set = append(set, item)
			}
		}
		return mesos.Value{Type: mesos.SET, Set: &mesos.Value_Set{Item: set}}, nil
	}
	if f, err := strconv.ParseFloat(value, 64); err == nil && !math.IsNaN(f) && !math.IsInf(f, 0) {
		return mesos.Value{Type: mesos.SCALAR, Scalar: &mesos.Value_Scalar{Value: f}}, nil
	}
	return mesos.Value{Type: mesos.TEXT, Text: &mesos.Value_Text{Value: value}}, nil
}

// parseRanges parses a list such as "1-5,7" into sorted ranges, and merges those that overlap.
func parseRanges(text string) ([]mesos.Value_Range, error) {
	ranges := []mesos.Value_Range{}
	for part := range strings.SplitSeq(text, ",") {
		low, high, ok := strings.Cut(strings.TrimSpace(part), "-")
		if !ok {
			high = low
		}
		begin, err1 := strconv.ParseUint(strings.TrimSpace(low), 10, 64)
		end, err2 := strconv.ParseUint(strings.TrimSpace(high), 10, 64)
		if err1 != nil || err2 != nil || begin > end {
			return nil, fmt.Errorf("range %q: want begin-end", part)
		}
		ranges = append(ranges, mesos.Value_Range{Begin: begin, End: end})
	}
	return mesos.Ranges(ranges).Sort().Squash(), nil
}

// parseAttributes parses the agent's --attributes flag: name:value;…, where a value may also be text.
func parseAttributes(text string) ([]mesos.Attribute, error) {
	var all []mesos.Attribute
	for _, field := range splitFields(text) {
		name, value, ok := strings.Cut(field, ":")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if !ok || name == "" {
			return nil, fmt.Errorf("localmesos: attribute %q: want name:value", field)
		}
		v, err := parseValue(value)
		if err != nil {
			return nil, fmt.Errorf("localmesos: attribute %q: %w", field, err)
		}
		all = append(all, mesos.Attribute{Name: name, Type: v.Type, Scalar: v.Scalar, Ranges: v.Ranges, Set: v.Set, Text: v.Text})
	}
	return all, nil
}

// forFramework converts resources allocated in role to the format for a
// framework: with allocation info if it is MULTI_ROLE capable, and with a list
// of reservations if it supports their refinement.
func forFramework(rs mesos.Resources, f *framework, role string) mesos.Resources {
	out := rs.Clone()
	for i := range out {
		r := &out[i]
		if hasCapability(f.info, mesos.FrameworkInfo_Capability_MULTI_ROLE) {
			r.AllocationInfo = &mesos.Resource_AllocationInfo{Role: &role}
		}
		if reserved := r.GetRole(); hasCapability(f.info, mesos.FrameworkInfo_Capability_RESERVATION_REFINEMENT) {
			r.Role = nil
			if reserved != unreserved {
				r.Reservations = []mesos.Resource_ReservationInfo{{
					Type: mesos.Resource_ReservationInfo_STATIC.Enum(), Role: &reserved}}
			}
		}
	}
	return out
}

// fromFramework reverses forFramework. It fails for resources that no agent
// here can have. The result lists each kind of resource once.
func fromFramework(rs []mesos.Resource) (mesos.Resources, error) {
	var out mesos.Resources
	for _, r := range mesos.Resources(rs).Clone() {
		role := cmp.Or(r.ReservationRole(), unreserved)
		r.Role, r.Reservations, r.AllocationInfo = &role, nil, nil
		// Scalars are stored as whole thousandths, so a value must neither round to 0 nor overflow.
		v := r.GetScalar().GetValue()
		representable := v >= 0.0005 && v < math.MaxInt64/1000
		if r.GetType() == mesos.SCALAR && v != 0 && !representable {
			return nil, fmt.Errorf("Resource '%s:%s' is invalid: Invalid scalar resource: value <= 0", r.Name, formatValue(&r))
		}
		if err := r.Validate(); err != nil {
			return nil, fmt.Errorf("Resource '%s:%s' is invalid: %w", r.Name, formatValue(&r), err)
		}
		out.Add1(r)
	}
	return out, nil
}

// contains reports whether have includes want, which must list each kind of resource once, as Add1 ensures.
func contains(have, want mesos.Resources) bool {
	return !slices.ContainsFunc(want, func(w mesos.Resource) bool {
		return !slices.ContainsFunc(have, func(h mesos.Resource) bool { return h.Contains(w) })
	})
}

// scalarOf returns the total of the named scalar resource in rs, across all reservations.
func scalarOf(rs mesos.Resources, name string) (sum float64) {
	for i := range rs {
		if rs[i].Name == name {
			sum += rs[i].GetScalar().GetValue()
		}
	}
	return sum
}

// isAllocatable reports whether rs is large enough to be offered.
func isAllocatable(rs mesos.Resources) bool {
	return scalarOf(rs, "cpus") >= minCPUs || scalarOf(rs, "mem") >= minMemoryMiB
}

// formatResources formats resources as in Mesos' messages. allocatedTo is the role to show them as allocated to, or
// empty.
func formatResources(rs mesos.Resources, allocatedTo string) string {
	return strings.Join(describeAll(rs, func(r mesos.Resource) string {
		text := r.Name
		if allocatedTo != "" {
			text += fmt.Sprintf("(allocated: %s)", allocatedTo)
		}
		if r.GetRole() != unreserved {
			text += fmt.Sprintf("(reservations: [(STATIC,%s)])", r.GetRole())
		}
		return text + ":" + formatValue(&r)
	}), "; ")
}

// formatValue formats the value of a resource as Mesos does, with scalars rounded to three decimals.
func formatValue(r *mesos.Resource) string {
	switch r.GetType() {
	case mesos.RANGES:
		parts := describeAll(r.GetRanges().GetRange(), func(x mesos.Value_Range) string { return fmt.Sprintf("%d-%d", x.Begin, x.End) })
		return "[" + strings.Join(parts, ", ") + "]"
	case mesos.SET:
		return "{" + strings.Join(r.GetSet().GetItem(), ", ") + "}"
	}
	return strconv.FormatFloat(math.Round(r.GetScalar().GetValue()*1000)/1000, 'f', -1, 64)
}
