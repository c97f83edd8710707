package lint

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// `make planted` applies the patches with git, which `make test` must do without.
func TestEachPlantedBugStillFitsTheCode(t *testing.T) {
	root := os.DirFS(moduleRoot(t))
	patches, err := fs.Glob(root, "*/*/simulation/testdata/bugs/*.patch")
	assert.NoError(t, err)
	if len(patches) == 0 {
		t.Fatal("the patches: got none, want some")
	}
	for _, path := range patches {
		patch, err := fs.ReadFile(root, path)
		assert.NoError(t, err)
		for _, diff := range strings.Split(string(patch), "\n--- a/")[1:] {
			file, _, _ := strings.Cut(diff, "\n")
			source, err := fs.ReadFile(root, file)
			assert.NoError(t, err)
			for _, hunk := range strings.Split(diff, "\n@@ ")[1:] {
				if old := replacedText(hunk); !strings.Contains("\n"+string(source), "\n"+old) {
					t.Errorf("%s does not apply; plant its bug again, and replace its diff. %s lacks these lines:\n%s", path, file, old)
				}
			}
		}
	}
}

// replacedText returns the lines that a hunk changes, as they are before, with one line of context on each side.
func replacedText(hunk string) string {
	lines := strings.Split(hunk, "\n")[1:]
	isChange := func(line string) bool { return strings.HasPrefix(line, "+") || strings.HasPrefix(line, "-") }
	first, last := slices.IndexFunc(lines, isChange), len(lines)-1
	for !isChange(lines[last]) {
		last--
	}
	var old strings.Builder
	for _, line := range lines[max(first-1, 0):min(last+2, len(lines))] {
		if strings.HasPrefix(line, " ") || strings.HasPrefix(line, "-") {
			old.WriteString(line[1:] + "\n")
		}
	}
	return old.String()
}
