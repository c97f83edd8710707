package bench_test

import (
	"cmp"
	"flag"
	"fmt"
	"html"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var redraw = flag.Bool("redraw", false, "draw the README's chart from the published tables")

// chartFile is where the README's chart is, relative to the page with the tables.
const chartFile = "images/benchmarks.svg"

// panel is one group of bars in the chart.
type panel struct {
	title, note string
	bars        []bar
}

// bar shows one cell of a published table.
type bar struct {
	label  string
	table  string
	row    []string // the first cells of its row
	column int
	ours   bool
}

var panels = []panel{
	{"Submissions per second", "64 clients; more is better", []bar{
		{"ha-dispatcher", "requests", []string{"submission", "64", "ha-dispatcher"}, 3, true},
		{"bare Raft", "requests", []string{"submission", "64", "bare raft"}, 3, false},
		{"etcd", "requests", []string{"submission", "64", "etcd"}, 3, false},
		{"Spark's dispatcher", "requests", []string{"submission", "64", "Spark's dispatcher"}, 3, false},
	}},
	{"Failover in milliseconds", "leader killed, 10 ms per disk sync; less is better", []bar{
		{"ha-dispatcher", "failover", []string{"is killed (SIGKILL)", "10", "ha-dispatcher"}, 3, true},
		{"etcd", "failover", []string{"is killed (SIGKILL)", "10", "etcd"}, 3, false},
	}},
	{"Library commands per second", "64 goroutines; more is better", []bar{
		{"raftstore", "library-callers", []string{"`Do`", "64"}, 2, true},
		{"hashicorp/raft", "library-callers", []string{"`Do`", "64"}, 5, false},
	}},
}

// tableIn returns the bar's table, with the line beneath it.
func (b bar) tableIn(page string) string {
	_, table, _ := strings.Cut(page, "<!-- "+b.table+" -->")
	table, _, _ = strings.Cut(table, "<!-- /")
	return table
}

// valueIn returns the bar's figure from the first matching row.
func (b bar) valueIn(page string) (float64, error) {
	for line := range strings.Lines(b.tableIn(page)) {
		cells := strings.Split(strings.TrimPrefix(line, "| "), " | ")
		if len(cells) > b.column && slices.Equal(cells[:len(b.row)], b.row) {
			return strconv.ParseFloat(cells[b.column], 64)
		}
	}
	return 0, fmt.Errorf("the table %q has no row %q", b.table, b.row)
}

// drawChart returns an SVG image. It has its own background, so that it is legible on dark pages too.
func drawChart(page string) (string, error) {
	const (
		width   = 640
		left    = 150 // where the bars begin
		longest = 420
		step    = 24
	)
	var body strings.Builder
	y := 4
	for _, p := range panels {
		values := make([]float64, len(p.bars))
		for i, b := range p.bars {
			value, err := b.valueIn(page)
			if err != nil {
				return "", err
			}
			values[i] = value
		}
		y += step
		fmt.Fprintf(&body, `<text x="16" y="%d"><tspan font-weight="600">%s</tspan><tspan dx="8" fill="#59636e">%s</tspan></text>`+"\n",
			y, p.title, p.note)
		for i, b := range p.bars {
			y += step
			length, color := longest*values[i]/slices.Max(values), "#afb8c1"
			if b.ours {
				color = "#0969da"
			}
			fmt.Fprintf(&body, `<text x="%d" y="%d" text-anchor="end">%s</text>`, left-8, y, html.EscapeString(b.label))
			fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%.0f" height="16" rx="2" fill="%s"/>`, left, y-13, length, color)
			fmt.Fprintf(&body, `<text x="%.0f" y="%d">%.0f</text>`+"\n", left+length+6, y, values[i])
		}
		_, versions, found := strings.Cut(p.bars[0].tableIn(page), versionsLabel)
		if !found {
			return "", fmt.Errorf("the table %q names no versions", p.bars[0].table)
		}
		y += step * 3 / 4
		fmt.Fprintf(&body, `<text x="%d" y="%d" font-size="11" fill="#59636e" text-anchor="end">%s</text>`+"\n",
			width-16, y, html.EscapeString(strings.TrimRight(versions, ".\n")))
		y += step / 4
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d"
 font-family="system-ui, sans-serif" font-size="13" fill="#1f2328">
<rect width="100%%" height="100%%" rx="6" fill="#fff"/>
%s</svg>
`, width, y+4, body.String()), nil
}

// writeChart draws the chart of the tables in a file, and saves it next to that file.
func writeChart(file string) error {
	page, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	chart, err := drawChart(string(page))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(file), chartFile), []byte(chart), 0o644)
}

func TestTheChartShowsThePublishedFigures(t *testing.T) {
	const docs = "../../../docs/"
	if *redraw {
		assert.NoError(t, writeChart(docs+"performance.md"))
	}
	page, err := os.ReadFile(docs + "performance.md")
	assert.NoError(t, err)
	want, drawErr := drawChart(string(page))
	got, readErr := os.ReadFile(docs + chartFile)
	assert.NoError(t, cmp.Or(drawErr, readErr))
	if string(got) != want {
		t.Errorf("docs/%s is outdated: run go test ./internal/test/bench -run Chart -args -redraw", chartFile)
	}
}
