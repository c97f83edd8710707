package released

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file compares today's output with that of the release, ignoring what differs from run to run and new JSON fields.

// recentYear matches the years from 2026 on, which are masked. Scripts use earlier years for times that must be
// compared exactly.
const recentYear = `20(?:2[6-9]|[3-9]\d)`

// masks replace what differs from run to run, but keep its format.
var masks = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`), "UUID"},
	{regexp.MustCompile(recentYear + `\d{10}`), "YYYYMMDDhhmmss"},
	{regexp.MustCompile(recentYear + `\d{4}T\d{6}Z`), "YYYYMMDDThhmmssZ"},
	{regexp.MustCompile(recentYear + `-\d\d-\d\d([T ])\d\d:\d\d:\d\d(\.\d+)?`), "YYYY-MM-DD${1}hh:mm:ss"},
	{regexp.MustCompile(`(?m)(^|  )\d\d:\d\d:\d\d(\.\d+)?`), "${1}hh:mm:ss"},
	{regexp.MustCompile(`  \d\d-\d\d \d\d:\d\d`), "  MM-DD hh:mm"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "127.0.0.1:#PORT"},
	{regexp.MustCompile(`[A-Z2-7]{26}`), "RANDOM"},
	{regexp.MustCompile(`(  |version |"version": ")\d+\.\d+\.\d+(?:~dev)?(?:\+\w+)*([\s"])`), "${1}X.Y.Z$2"},
	{regexp.MustCompile(`("(?:index|commitIndex|appliedIndex|term|change|revision|version)": ?"?|log entry |term )\d+`), "${1}0"},
	{regexp.MustCompile(`("\w+Hours": ?)[\d.]+`), "${1}0"},
	{regexp.MustCompile(`(?m) +$`), ""},
}

// normalize applies the masks to output, and ends it with exactly one newline unless it is empty.
func normalize(output string) string {
	for _, m := range masks {
		output = m.pattern.ReplaceAllString(output, m.with)
	}
	if output = strings.TrimRight(output, "\n"); output == "" {
		return ""
	}
	return output + "\n"
}

// padding separates columns. Its width depends on what was masked.
var padding = regexp.MustCompile(`  +`)

// difference describes how output differs from the recorded one, or returns "". JSON may have new fields.
func difference(recorded, output string) string {
	wantJSON, wantText := splitJSON(recorded)
	gotJSON, gotText := splitJSON(output)
	if padding.ReplaceAllString(gotText, "  ") != padding.ReplaceAllString(wantText, "  ") || len(gotJSON) != len(wantJSON) {
		return "got:\n" + output + "want:\n" + recorded
	}
	var changes []string
	for i := range wantJSON {
		changes = append(changes, Changes("", wantJSON[i], gotJSON[i])...)
	}
	return strings.Join(changes, "\n")
}

// splitJSON decodes the JSON objects and arrays at the start of text. rest is the remaining text, preceded by a marker
// line for each value that was printed on a single line. The markers make that layout part of the comparison, because
// users' scripts read such output line by line.
func splitJSON(text string) (values []any, rest string) {
	for strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") {
		var value any
		d := json.NewDecoder(strings.NewReader(text))
		if d.Decode(&value) != nil {
			break
		}
		if !strings.Contains(text[:d.InputOffset()], "\n") {
			rest += "one line\n"
		}
		values, text = append(values, value), strings.TrimPrefix(text[d.InputOffset():], "\n")
	}
	return values, rest + text
}

// Changes compares two decoded JSON values, and describes each part of the released one that is missing or different
// today. New fields of objects are not changes. path names the value in the descriptions.
func Changes(path string, released, today any) (changes []string) {
	switch want := released.(type) {
	case map[string]any:
		if got, ok := today.(map[string]any); ok {
			for _, name := range slices.Sorted(maps.Keys(want)) {
				if field, found := got[name]; found {
					changes = append(changes, Changes(path+"."+name, want[name], field)...)
				} else {
					changes = append(changes, path+"."+name+" is missing")
				}
			}
			return changes
		}
	case []any:
		if got, ok := today.([]any); ok && len(got) == len(want) {
			for i := range want {
				changes = append(changes, Changes(fmt.Sprintf("%s[%d]", path, i), want[i], got[i])...)
			}
			return changes
		}
	default:
		if released == today {
			return nil
		}
	}
	got, _ := json.Marshal(today)
	want, _ := json.Marshal(released)
	return []string{fmt.Sprintf("%s: got %s, want %s", path, got, want)}
}
