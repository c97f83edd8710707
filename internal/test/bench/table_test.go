package bench_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func median[T float64 | time.Duration](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// figure formats a number with at least three significant digits, so that readers can divide it by another.
func figure(x float64) string {
	decimals := 0
	if x > 0 {
		decimals = max(0, 2-int(math.Floor(math.Log10(x))))
	}
	return fmt.Sprintf("%.*f", decimals, x)
}

// ratio formats the ratio of the medians of two series, and the range of the ratios within each turn.
func ratio(a, b []float64) string {
	each := make([]float64, len(a))
	for i := range a {
		each[i] = a[i] / b[i]
	}
	return fmt.Sprintf("%s (%s–%s)", figure(median(a)/median(b)), figure(slices.Min(each)), figure(slices.Max(each)))
}

// table is a table that is being measured.
type table struct {
	t      *testing.T
	name   string
	file   string // in which it stands between <!-- name --> and <!-- /name -->; empty: it is only printed
	before usage
	err    error
}

// newTable starts to watch what else the machine does.
func newTable(t *testing.T, name string) *table {
	before, err := readUsage(os.DirFS("/proc"), root)
	return &table{t: t, name: name, file: *write, before: before, err: err}
}

// publish prints the table, whose first row is the header, replaces it in the file, and redraws the chart.
func (b *table) publish(rows [][]any) {
	b.t.Helper()
	after, err := readUsage(os.DirFS("/proc"), root)
	share := after.othersSince(b.before)
	text := markdown(rows, share)
	fmt.Print(text)
	if b.file != "" && !b.t.Failed() {
		assert.NoError(b.t, b.err)
		assert.NoError(b.t, err)
		assert.NoError(b.t, b.replace(text, share))
		assert.NoError(b.t, writeChart(b.file))
	}
}

func markdown(rows [][]any, share float64) string {
	text := "\n"
	for i, row := range rows {
		for _, cell := range row {
			text += fmt.Sprintf("| %v ", cell)
		}
		if text += strings.Repeat("|  ", len(rows[0])-len(row)) + "|\n"; i == 0 {
			text += strings.Repeat("|---", len(row)) + "|\n"
		}
	}
	return text + fmt.Sprintf("\n%s, %d × %s, %s. Other work took %.1f %% of the processors.\n\n", time.Now().Format(time.DateOnly),
		runtime.NumCPU(), field("/proc/cpuinfo", "model name"), runtime.Version(), share)
}

// replace writes the table to its file, unless the share of other work was too large.
func (b *table) replace(text string, share float64) error {
	if share > *others {
		return fmt.Errorf("the table %q was not written: other work took %.1f %% of the processors, and at most %v %% is allowed; stop that work and measure again",
			b.name, share, *others)
	}
	old, err := os.ReadFile(b.file)
	if err != nil {
		return err
	}
	begin, end := "<!-- "+b.name+" -->\n", "<!-- /"+b.name+" -->"
	head, rest, found := strings.Cut(string(old), begin)
	_, tail, closed := strings.Cut(rest, end)
	if !found || !closed {
		return fmt.Errorf("%s has no place for this table: %s%s", b.file, begin, end)
	}
	return os.WriteFile(b.file, []byte(head+begin+text+end+tail), 0o644)
}

func TestARatioIsComputedFromThePrintedFigures(t *testing.T) {
	a, b := []float64{5.4, 4, 9}, []float64{4, 5.6, 6} // the median of the turns' ratios is 1.35
	got := []string{figure(median(a)), figure(median(b)), ratio(a, b), figure(7449.4), figure(0.01234), figure(0)}
	if want := []string{"5.40", "5.60", "0.964 (0.714–1.50)", "7449", "0.0123", "0"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestATableFromABusyMachineIsNotWritten(t *testing.T) {
	b := &table{name: "x", file: filepath.Join(t.TempDir(), "page.md")}
	assert.NoError(t, os.WriteFile(b.file, []byte("a\n<!-- x -->\nold\n<!-- /x -->\nz\n"), 0o600))
	for _, c := range []struct {
		share   float64
		want    string
		refused bool
	}{{*others + 1, "old", true}, {*others, "new", false}} {
		err := b.replace("new\n", c.share)
		page, _ := os.ReadFile(b.file)
		if (err != nil) != c.refused {
			t.Errorf("with a share of %v %%: got the error %v, want a refusal: %t", c.share, err, c.refused)
		} else if want := "a\n<!-- x -->\n" + c.want + "\n<!-- /x -->\nz\n"; string(page) != want {
			t.Errorf("the page with a share of %v %%: got %q, want %q", c.share, page, want)
		}
	}
}
