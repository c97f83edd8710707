package mesosutil

import (
	"math"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file deals with the attributes of agents: it parses constraints on them, matches agents against those
// constraints, and formats attributes for messages.

// Constraint is a requirement on one attribute of an agent.
type Constraint struct {
	// Attribute is the case-sensitive name.
	Attribute string
	// Values are the required values, without duplicates. If there are none, the
	// agent only has to have the attribute.
	Values []string
}

// Constraints must all be satisfied. The zero value matches every agent.
type Constraints []Constraint

// ParseConstraints parses `spark.mesos.constraints` or
// `spark.mesos.driver.constraints`:
//
//	constraints := "" | pair (";" pair)*
//	pair        := attribute ":" values
//	values      := "" | value ("," value)*
//
// Spaces around a whole pair are removed; spaces around ":" and "," belong to the
// name or value (as in Spark). Trailing commas are ignored. A pair must contain
// exactly one colon, and an attribute may appear only once; the *ParseError names
// the offending pair.
//
//	"os:centos7;zone:us-east-1a,us-east-1b"   os is centos7, zone is (or has) both
//	"os:"                                     has an attribute os
func ParseConstraints(text string) (Constraints, error) {
	if text == "" {
		return nil, nil
	}
	if err := checkLength("constraint", text); err != nil {
		return nil, err
	}
	var out Constraints
	seen := make(map[string]bool)
	for chunk := range strings.SplitSeq(text, ";") {
		c, err := parseConstraint(strings.TrimSpace(chunk))
		if err != nil {
			return nil, err
		}
		if seen[c.Attribute] {
			return nil, &ParseError{Kind: "constraint", Item: strings.TrimSpace(chunk),
				Reason: "the attribute " + strconv.Quote(c.Attribute) + " is already constrained; list its values with commas"}
		}
		seen[c.Attribute] = true
		out = append(out, c)
	}
	return out, nil
}

// parseConstraint parses one attribute:values pair, and drops repeated values.
func parseConstraint(pair string) (Constraint, error) {
	name, values, ok := strings.Cut(pair, ":")
	if !ok || strings.Contains(values, ":") {
		reason := "expected attribute:value[,value…], with exactly one colon"
		if pair == "" {
			reason = "the constraint is empty, so remove the extra semicolon; expected attribute:value[,value…]"
		}
		return Constraint{}, &ParseError{Kind: "constraint", Item: pair, Reason: reason}
	}
	c := Constraint{Attribute: name}
	values = strings.TrimRight(values, ",")
	if values == "" {
		return c, nil
	}
	seen := make(map[string]bool)
	for v := range strings.SplitSeq(values, ",") {
		if !seen[v] {
			seen[v] = true
			c.Values = append(c.Values, v)
		}
	}
	return c, nil
}

// String formats the constraints in the grammar of ParseConstraints.
func (cs Constraints) String() string {
	parts := make([]string, len(cs))
	for i, c := range cs {
		parts[i] = c.Attribute + ":" + strings.Join(c.Values, ",")
	}
	return strings.Join(parts, ";")
}

// Match reports whether an agent with these attributes satisfies all constraints.
// If an attribute occurs twice, the last one wins.
func (cs Constraints) Match(attributes []mesos.Attribute) bool {
	_, unmet := cs.Unmet(attributes)
	return !unmet
}

// Unmet returns the first constraint that an agent with these attributes does not
// satisfy, to show users why an offer is declined.
func (cs Constraints) Unmet(attributes []mesos.Attribute) (Constraint, bool) {
	for _, c := range cs {
		a := findAttribute(attributes, c.Attribute)
		if a == nil || !c.matches(a) {
			return c, true
		}
	}
	return Constraint{}, false
}

// findAttribute returns the last attribute with the given name, or nil if there is none.
func findAttribute(attributes []mesos.Attribute, name string) *mesos.Attribute {
	for i := len(attributes) - 1; i >= 0; i-- {
		if attributes[i].Name == name {
			return &attributes[i]
		}
	}
	return nil
}

// matches reports whether the attribute a satisfies c. A constraint without values is satisfied by any attribute.
// Otherwise, the rule depends on the attribute's type:
//
//	SCALAR x   some value is a number ≤ x
//	RANGES     some value is a whole number inside one of the ranges
//	SET        every value is an element
//	TEXT       some value is equal
//
// A value that is not a number does not match a SCALAR or RANGES attribute. (In
// Spark 3.5.1 such a value aborts the scheduler, and RANGES never matches.)
func (c Constraint) matches(a *mesos.Attribute) bool {
	if len(c.Values) == 0 {
		return true
	}
	switch a.Type {
	case mesos.SCALAR:
		return a.Scalar != nil && slices.ContainsFunc(c.Values, func(v string) bool { return isNumberAtMost(v, a.Scalar.Value) })
	case mesos.RANGES:
		return a.Ranges != nil && slices.ContainsFunc(c.Values, func(v string) bool { return isNumberInRanges(v, a.Ranges.Range) })
	case mesos.SET:
		return a.Set != nil && !slices.ContainsFunc(c.Values, func(v string) bool { return !slices.Contains(a.Set.Item, v) })
	case mesos.TEXT:
		return a.Text != nil && slices.Contains(c.Values, a.Text.Value)
	}
	return false
}

// isNumberAtMost reports whether text is a finite number that does not exceed limit.
func isNumberAtMost(text string, limit float64) bool {
	v, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	return err == nil && !math.IsInf(v, 0) && v <= limit // NaN compares false
}

// isNumberInRanges reports whether text is a whole number within one of the ranges.
func isNumberInRanges(text string, ranges []mesos.Value_Range) bool {
	v, err := strconv.ParseUint(text, 10, 64)
	return err == nil && inRanges(ranges, v)
}

// AttributeMap indexes the attributes of an offer by name. If a name occurs
// twice, the last one wins.
func AttributeMap(attributes []mesos.Attribute) map[string]mesos.Attribute {
	m := make(map[string]mesos.Attribute, len(attributes))
	for _, a := range attributes {
		m[a.Name] = a
	}
	return m
}

// attributeText formats the value of an attribute as in `mesos-agent
// --attributes`: a number, `[1-5,7-7]`, `{a,b}` or plain text. It returns "" if
// the attribute has no value of its declared type.
func attributeText(a *mesos.Attribute) string {
	switch a.Type {
	case mesos.SCALAR:
		if a.Scalar != nil {
			return strconv.FormatFloat(a.Scalar.Value, 'f', -1, 64)
		}
	case mesos.RANGES:
		if a.Ranges != nil {
			return rangesText(a.Ranges.Range)
		}
	case mesos.SET:
		if a.Set != nil {
			return "{" + strings.Join(a.Set.Item, ",") + "}"
		}
	case mesos.TEXT:
		if a.Text != nil {
			return a.Text.Value
		}
	}
	return ""
}

// AttributesText formats attributes as `name:value;name:value`, in the given
// order.
func AttributesText(attributes []mesos.Attribute) string {
	parts := make([]string, len(attributes))
	for i := range attributes {
		parts[i] = attributes[i].Name + ":" + attributeText(&attributes[i])
	}
	return strings.Join(parts, ";")
}

// rangesText formats ranges in Mesos' notation, such as [1-5,7-7].
func rangesText(ranges []mesos.Value_Range) string {
	parts := make([]string, len(ranges))
	for i, r := range ranges {
		parts[i] = strconv.FormatUint(r.Begin, 10) + "-" + strconv.FormatUint(r.End, 10)
	}
	return "[" + strings.Join(parts, ",") + "]"
}
