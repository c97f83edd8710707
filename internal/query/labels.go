package query

import (
	"bytes"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// A driver's labels are a property of its submission, and are parsed from there whenever they are shown or matched. An outcome
// lacks the submission, and has the result of LabelsToKeep instead.

// LabelsKey is the property with the labels of a driver's task.
const LabelsKey = specpb.LabelsProperty

// Labels returns the redacted labels of a driver's task, each as key:value. r may be nil.
func Labels(d *fsm.Driver, r Redactor) []string {
	if d.IsOutcome {
		return splitLabels(string(d.Labels))
	}
	if value := labelsProperty(d); len(value) > 0 {
		return LabelsIn(r.Redact(d.Spec, string(value)))
	}
	return nil
}

// LabelsIn parses a value of the property LabelsKey, and returns the redacted labels, each as key:value.
func LabelsIn(value string) (labels []string) {
	for _, l := range unredactedLabelsIn(value) {
		labels = append(labels, Redact(l))
	}
	return labels
}

// maxKeptLabels limits the labels in an outcome, in bytes, so that a few jobs cannot fill the history.
const maxKeptLabels = 1 << 10

// LabelsToKeep returns the labels for an outcome: as many of those in a property as fit, redacted and joined. The caller must
// have hidden the secrets of the submission in value.
func LabelsToKeep(value string) string {
	room := maxKeptLabels
	return strings.ToValidUTF8(JoinLabels(slices.DeleteFunc(LabelsIn(value), func(l string) bool {
		if len(l) >= room {
			return true
		}
		room -= len(l) + len(",")
		return false
	})), "\uFFFD")
}

// unredactedLabelsIn is like LabelsIn, but does not redact the labels.
func unredactedLabelsIn(value string) (labels []string) {
	parsed, _ := mesosutil.LabelsLenient(value) // the syntax was checked at submission
	for _, l := range parsed {
		labels = append(labels, l.Key+":"+l.GetValue())
	}
	return labels
}

// splitLabels splits the labels of a filter or of an outcome, which use the same syntax as LabelsKey.
func splitLabels(list string) (labels []string) {
	const escapedComma = "\x00" // stands in for an escaped comma during the split
	for l := range strings.SplitSeq(strings.ReplaceAll(list, `\,`, escapedComma), ",") {
		if l = strings.TrimSpace(l); l != "" {
			labels = append(labels, strings.ReplaceAll(strings.ReplaceAll(l, escapedComma, ","), `\:`, ":"))
		}
	}
	return labels
}

// JoinLabels formats labels in the syntax that ParseDriverQuery reads.
func JoinLabels(labels []string) string {
	escaped := make([]string, len(labels))
	for i, l := range labels {
		escaped[i] = strings.ReplaceAll(l, ",", `\,`)
	}
	return strings.Join(escaped, ",")
}

// HasLabels reports whether labels include all wanted ones. Each wanted label is key:value, or just a key.
func HasLabels(labels, wanted []string) bool {
	for _, w := range wanted {
		if !slices.ContainsFunc(labels, func(l string) bool { return l == w || strings.HasPrefix(l, w+":") }) {
			return false
		}
	}
	return true
}

// matchesLabels reports whether d has all labels in q.Labels. They are compared with the labels as shown, and for a
// caller who may change d, also with the unredacted ones.
func (q DriverQuery) matchesLabels(d *fsm.Driver) bool {
	if len(q.Labels) == 0 {
		return true
	}
	if d.IsOutcome {
		return HasLabels(Labels(d, nil), q.Labels)
	}
	value := labelsProperty(d)
	// Reject most drivers without parsing. A wanted label must occur literally in the property, unless the property has
	// escapes or the label is a redacted one.
	for _, w := range q.Labels {
		if escaped := bytes.IndexByte(value, '\\') >= 0; !escaped && !bytes.Contains(value, []byte(w)) && !strings.Contains(w, redact.Mask) {
			return false
		}
	}
	var unredacted []string
	if q.Caller.MayChange(d) {
		unredacted = unredactedLabelsIn(string(value))
	}
	// Redacting costs more than the rest of a list, so do it only if the unredacted labels are not enough.
	return HasLabels(unredacted, q.Labels) || HasLabels(append(unredacted, Labels(d, q.Redactor)...), q.Labels)
}

// labelsProperty returns a driver's value of LabelsKey, or nil. A plain search first rules out the drivers without
// labels.
func labelsProperty(d *fsm.Driver) []byte {
	if !bytes.Contains(d.Spec, []byte(LabelsKey)) {
		return nil
	}
	value, _ := specpb.Property(d.Spec, LabelsKey)
	return value
}
