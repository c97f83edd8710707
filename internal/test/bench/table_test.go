package bench_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func median[T float64 | time.Duration](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// figure formats a number with at least three significant digits, so that readers can divide it by another.
func figure(x float64) string { return withDigits(x, 3) }

// twoDigits formats a ratio with two significant digits, because a third would only show noise.
func twoDigits(x float64) string {
	rounded := assert.Must(strconv.ParseFloat(fmt.Sprintf("%.2g", x), 64))
	return withDigits(rounded, 2)
}

// withDigits formats a number with as many decimals as it needs to have that many significant digits.
func withDigits(x float64, digits int) string {
	decimals := 0
	if x > 0 {
		decimals = max(0, digits-1-int(math.Floor(math.Log10(x))))
	}
	return fmt.Sprintf("%.*f", decimals, x)
}

// ratio formats the ratio of the medians of two series, and the range of the ratios within each turn.
func ratio(a, b []float64) string {
	each := make([]float64, len(a))
	for i := range a {
		each[i] = a[i] / b[i]
	}
	return fmt.Sprintf("%s (%s–%s)", twoDigits(median(a)/median(b)), twoDigits(slices.Min(each)), twoDigits(slices.Max(each)))
}

// table is a table that is being measured.
type table struct {
	t      *testing.T
	name   string
	files  []string // one has it between <!-- name --> and <!-- /name -->; with none, it is only printed
	before usage
	err    error

	versions []string
}

// newTable starts to watch what else the machine does.
func newTable(t *testing.T, name string) *table {
	before, err := readUsage(os.DirFS("/proc"), root)
	files := strings.FieldsFunc(*write, func(r rune) bool { return r == ',' })
	return &table{t: t, name: name, files: files, before: before, err: err}
}

// note adds programs or libraries with their versions to the line beneath the table.
func (b *table) note(versions ...string) {
	for _, v := range versions {
		if !slices.Contains(b.versions, v) {
			b.versions = append(b.versions, v)
		}
	}
}

// publish prints the table, whose first row is the header, replaces it in its file, and redraws the chart.
func (b *table) publish(rows [][]any) {
	b.t.Helper()
	after, err := readUsage(os.DirFS("/proc"), root)
	share := after.othersSince(b.before)
	text := markdown(rows, share, b.versions)
	fmt.Print(text)
	if len(b.files) > 0 && !b.t.Failed() {
		assert.NoError(b.t, b.err)
		assert.NoError(b.t, err)
		assert.NoError(b.t, b.replace(text, share))
		assert.NoError(b.t, writeChart(b.files[0]))
	}
}

func markdown(rows [][]any, share float64, versions []string) string {
	text := "\n"
	for i, row := range rows {
		for _, cell := range row {
			text += fmt.Sprintf("| %v ", cell)
		}
		if text += strings.Repeat("|  ", len(rows[0])-len(row)) + "|\n"; i == 0 {
			text += strings.Repeat("|---", len(row)) + "|\n"
		}
	}
	text += fmt.Sprintf("\n%s, %d × %s, %s. Other work took %.1f %% of the processors.", time.Now().Format(time.DateOnly),
		runtime.NumCPU(), field("/proc/cpuinfo", "model name"), runtime.Version(), share)
	if len(versions) > 0 {
		text += versionsLabel + strings.Join(versions, ", ") + "."
	}
	return text + "\n\n"
}

// replace writes the table to its file, unless the share of other work was too large.
func (b *table) replace(text string, share float64) error {
	if share > *others {
		return fmt.Errorf("the table %q was not written: other work took %.1f %% of the processors, and at most %v %% is allowed; stop that work and measure again",
			b.name, share, *others)
	}
	begin, end := "<!-- "+b.name+" -->\n", "<!-- /"+b.name+" -->"
	for _, file := range b.files {
		old, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		head, rest, _ := strings.Cut(string(old), begin)
		if _, tail, found := strings.Cut(rest, end); found {
			return os.WriteFile(file, []byte(head+begin+text+end+tail), 0o644)
		}
	}
	return fmt.Errorf("none of %v has a place for this table: %s%s", b.files, begin, end)
}

func TestARatioIsComputedFromThePrintedFigures(t *testing.T) {
	a, b := []float64{5.4, 4, 9}, []float64{4, 5.6, 6} // the median of the turns' ratios is 1.35
	got := []string{figure(median(a)), figure(median(b)), ratio(a, b), figure(7449.4), figure(0.01234), figure(0)}
	if want := []string{"5.40", "5.60", "0.96 (0.71–1.5)", "7449", "0.0123", "0"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestARatioHasTwoSignificantDigits(t *testing.T) {
	for x, want := range map[float64]string{0.0296: "0.030", 0.997: "1.0", 2: "2.0", 9.96: "10", 11.3: "11", 123: "120"} {
		if got := twoDigits(x); got != want {
			t.Errorf("%v: got %q, want %q", x, got, want)
		}
	}
}

func TestATableFromABusyMachineIsNotWritten(t *testing.T) {
	other, file := filepath.Join(t.TempDir(), "other.md"), filepath.Join(t.TempDir(), "page.md")
	b := &table{name: "x", files: []string{other, file}}
	assert.NoError(t, os.WriteFile(other, []byte("<!-- y -->\n<!-- /y -->\n"), 0o600))
	assert.NoError(t, os.WriteFile(file, []byte("a\n<!-- x -->\nold\n<!-- /x -->\nz\n"), 0o600))
	for _, c := range []struct {
		share   float64
		want    string
		refused bool
	}{{*others + 1, "old", true}, {*others, "new", false}} {
		err := b.replace("new\n", c.share)
		page, _ := os.ReadFile(file)
		if (err != nil) != c.refused {
			t.Errorf("with a share of %v %%: got the error %v, want a refusal: %t", c.share, err, c.refused)
		} else if want := "a\n<!-- x -->\n" + c.want + "\n<!-- /x -->\nz\n"; string(page) != want {
			t.Errorf("the page with a share of %v %%: got %q, want %q", c.share, page, want)
		}
	}
}
