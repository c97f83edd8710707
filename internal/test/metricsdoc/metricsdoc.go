// Package metricsdoc keeps the tables of docs/reference/metrics.md equal to the metrics that the programs register.
//
// A test of each program calls Check with its registry. `make generate` runs those tests with -update.
package metricsdoc

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var update = flag.Bool("update", false, "rewrite the tables of docs/reference/metrics.md")

// prefix starts the names of this project's metrics. Other metrics are not documented.
const prefix = "ha_dispatcher_"

// Subject is a section of the page.
type Subject struct {
	Title, Intro string
	// Prefixes select its metrics, by what follows "ha_dispatcher_". A metric goes to the subject with the longest match.
	Prefixes []string
}

// Part is the part of the page that describes one program.
type Part struct {
	Name     string // in the comments that enclose it
	Subjects []Subject
	// Types has the types of durations that may have no series yet. Their names don't tell a gauge from a histogram.
	Types map[string]string
	// Omit lists descriptions that stand for no metric.
	Omit []string
}

// metric is one row of a table.
type metric struct{ name, kind, labels, help string }

// Check fails the test unless the part of the page lists exactly the registry's metrics.
func Check(t *testing.T, path string, part Part, reg *prometheus.Registry) {
	t.Helper()
	page, err := os.ReadFile(path)
	assert.NoError(t, err)
	begin, end := "<!-- generated: "+part.Name+" -->\n", "<!-- end: "+part.Name+" -->\n"
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s lacks the lines %q and %q", path, begin, end)
	}
	want := part.render(t, part.metrics(t, reg))
	switch {
	case got == want:
	case *update && !t.Failed():
		assert.NoError(t, os.WriteFile(path, []byte(before+begin+want+end+after), 0o600))
	default:
		t.Errorf("%s is out of date: run make generate", path)
	}
}

// descPattern matches Desc.String, which is the only way to read a Desc.
var descPattern = regexp.MustCompile(
	`^Desc\{fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*"), unit: "\w*", constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)

// labelValue matches the value of a constant label in Desc.String.
var labelValue = regexp.MustCompile(`="[^"]*"`)

// metrics returns our own metrics, sorted by name. It reads descriptions, because a scrape omits metrics without series.
func (p Part) metrics(t *testing.T, reg *prometheus.Registry) (all []metric) {
	t.Helper()
	families, err := reg.Gather()
	assert.NoError(t, err)
	scrapedTypes := make(map[string]string)
	for _, f := range families {
		scrapedTypes[f.GetName()] = strings.ToLower(f.GetType().String())
	}
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		reg.Describe(descs)
	}()
	byName := make(map[string]metric)
	for d := range descs {
		match := descPattern.FindStringSubmatch(d.String())
		if match == nil {
			t.Errorf("cannot parse %s", d)
			continue
		}
		name := match[1]
		if !strings.HasPrefix(name, prefix) || slices.Contains(p.Omit, name) {
			continue
		}
		kind := cmp.Or(scrapedTypes[name], p.Types[name], typeByName(name))
		if kind == "" {
			t.Errorf("%s has no series, so its type is unknown: add it to Types", name)
		}
		help, _ := strconv.Unquote(match[2]) // it was written with %q
		labels := strings.FieldsFunc(labelValue.ReplaceAllString(match[3], "")+","+match[4], func(r rune) bool { return r == ',' })
		for i, l := range labels {
			labels[i] = "`" + l + "`"
		}
		byName[name] = metric{name, kind, strings.Join(labels, ", "), help}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name])
	}
	return all
}

// typeByName infers a metric's type from Prometheus' naming conventions. It returns "" for a duration, which may be a
// gauge or a histogram.
func typeByName(name string) string {
	switch {
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case strings.HasSuffix(name, "_seconds") && !strings.HasSuffix(name, "_timestamp_seconds"):
		return ""
	}
	return "gauge"
}

// render returns the Markdown of the part: a heading, an introduction and a table for each subject. It fails the test
// for a metric without a subject, and for a subject without metrics.
func (p Part) render(t *testing.T, all []metric) string {
	t.Helper()
	rows := make(map[string]string)
	for _, m := range all {
		title := p.subjectOf(m.name)
		if title == "" {
			t.Errorf("%s belongs to no subject: add its prefix to one", m.name)
		}
		rows[title] += fmt.Sprintf("| `%s` | %s | %s | %s |\n", m.name, m.kind, m.labels, strings.ReplaceAll(m.help, "|", `\|`))
	}
	var out strings.Builder
	for _, s := range p.Subjects {
		if rows[s.Title] == "" {
			t.Errorf("the subject %q has no metrics", s.Title)
		}
		fmt.Fprintf(&out, "\n## %s\n\n%s\n\n| Name | Type | Labels | Meaning |\n|---|---|---|---|\n%s", s.Title, s.Intro, rows[s.Title])
	}
	return out.String() + "\n"
}

// subjectOf returns the title of the subject with the longest prefix that matches name, or "" if none matches.
func (p Part) subjectOf(name string) (title string) {
	longest := 0
	for _, s := range p.Subjects {
		for _, subjectPrefix := range s.Prefixes {
			if strings.HasPrefix(name, prefix+subjectPrefix) && len(subjectPrefix) > longest {
				title, longest = s.Title, len(subjectPrefix)
			}
		}
	}
	return title
}
