package lint

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// helpText matches a string literal that is a sentence. In a file that creates metrics, that is the help of one.
var helpText = regexp.MustCompile(`"([A-Z0-9][^"\n]* [^"\n]*\.)"`)

// docs/reference/metrics.md is generated from programs that have just started. This finds metrics that they register only later.
func TestEveryDeclaredMetricIsInTheReference(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(moduleRoot(t), "docs", "reference", "metrics.md"))
	if err != nil {
		t.Fatal(err)
	}
	declared := 0
	eachGoFile(t, func(path string, content []byte) {
		path = filepath.ToSlash(path)
		if strings.HasSuffix(path, "_test.go") || libraryMetrics[path] != "" || Within(path, "examples", "internal/test") ||
			!bytes.Contains(content, []byte("prometheus.New")) {
			return
		}
		for _, help := range helpText.FindAllSubmatch(content, -1) {
			declared++
			if !bytes.Contains(page, help[1]) {
				t.Errorf("docs/reference/metrics.md lacks the metric %q of %s: run make generate, or register it in the test that this runs",
					help[1], path)
			}
		}
	})
	if declared < 100 {
		t.Errorf("only %d metrics were found", declared)
	}
}
