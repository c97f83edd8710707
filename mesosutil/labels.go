package mesosutil

import (
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// ParseLabels parses a label property (`spark.mesos.driver.labels`,
// `spark.mesos.task.labels`, `spark.mesos.network.labels`):
//
//	labels := "" | label ("," label)*
//	label  := key ":" value
//
// `\,` and `\:` stand for a comma and a colon inside a key or value. A
// backslash itself cannot be escaped; elsewhere it is an ordinary character.
// Spaces are kept, and trailing commas are ignored. A label must have exactly
// one unescaped colon, followed by text; otherwise the *ParseError names the
// label. The order is kept; "" returns an empty list.
//
//	`key:value`                   key=value
//	`key:value\:value`            key=value:value
//	`key:value\,value,key2:v2`    key=value,value  key2=v2
func ParseLabels(text string) ([]mesos.Label, error) {
	items, err := splitLabels(text)
	if err != nil {
		return nil, err
	}
	return parseAll(items, parseLabel)
}

// LabelsLenient returns the well-formed labels, and an error for each of the
// others, as Spark 2.2 did for tasks.
func LabelsLenient(text string) ([]mesos.Label, []error) {
	items, err := splitLabels(text)
	if err != nil {
		return nil, []error{err}
	}
	return parseItems(items, parseLabel)
}

// splitLabels checks the length of text, and splits it into labels that are still escaped.
func splitLabels(text string) ([]string, error) {
	if err := checkLength("label", text); err != nil {
		return nil, err
	}
	return splitUnescaped(text, ','), nil
}

// parseLabel parses one key:value item, and unescapes both parts.
func parseLabel(item string) (mesos.Label, error) {
	parts := splitUnescaped(item, ':')
	if len(parts) != 2 {
		return mesos.Label{}, &ParseError{Kind: "label", Item: item,
			Reason: `expected key:value with exactly one colon and a value; write \: and \, for a colon or comma inside`}
	}
	return mesos.Label{Key: labelUnescaper.Replace(parts[0]), Value: new(labelUnescaper.Replace(parts[1]))}, nil
}

// labelUnescaper replaces the two escape sequences that ParseLabels describes.
var labelUnescaper = strings.NewReplacer(`\,`, `,`, `\:`, `:`)

// splitUnescaped splits at each sep that does not follow a backslash. Empty
// trailing parts are dropped, so "" returns nil.
func splitUnescaped(s string, sep byte) []string {
	var out []string
	start := 0
	for i := 0; i < len(s); i++ {
		if s[i] == sep && (i == 0 || s[i-1] != '\\') {
			out = append(out, s[start:i])
			start = i + 1
		}
	}
	out = append(out, s[start:])
	for len(out) > 0 && out[len(out)-1] == "" {
		out = out[:len(out)-1]
	}
	return out
}
