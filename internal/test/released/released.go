// Package released holds the interfaces, output and stored data of earlier releases. Tests check that the current code
// still offers those interfaces, prints that output and can open that data.
package released

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Updating reports whether UPDATE_RELEASED is set, which makes tests record what they otherwise compare with.
func Updating() bool { return os.Getenv("UPDATE_RELEASED") != "" }

// Keeps fails the test for each line in testdata/NAME that is missing from current, because scripts and dashboards
// outside this repository rely on these names. With UPDATE_RELEASED=1 in the environment, it rewrites the file
// instead; do that after each release.
func Keeps(t fixture.TB, name string, current []string) {
	t.Helper()
	path := testdata(t, name)
	slices.Sort(current)
	if Updating() {
		if err := os.WriteFile(path, []byte(strings.Join(slices.Compact(current), "\n")+"\n"), 0o644); err != nil {
			t.Fatalf("record the released names: %v", err)
		}
	}
	released, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("read the released names: %v", err)
	}
	for line := range strings.Lines(string(released)) {
		if line = strings.TrimSuffix(line, "\n"); !slices.Contains(current, line) {
			t.Errorf("gone, or changed, since the last release: %s", line)
		}
	}
}

// Build builds a program from the release at commit into dir, and returns its path. pkg may also be a Go file
// from outside the release, followed by the program's other files.
func Build(dir, commit, pkg string, files ...string) (string, error) {
	source, path := filepath.Join(dir, "source"), filepath.Join(dir, filepath.Base(pkg)+"-"+commit)
	if err := checkCommitExists(commit); err != nil {
		return "", err
	}
	script := fmt.Sprintf(`set -e; mkdir -p %[1]q; cd "$(git rev-parse --show-toplevel)"; git archive %[2]s | tar -x -C %[1]q
cd %[1]q; go build -ldflags='-s -w' -o %[3]q "$@"`, source, commit, path)
	args := append([]string{"-c", script, "build", pkg}, files...)
	if out, err := exec.Command("bash", args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", commit, err, out)
	}
	return path, os.RemoveAll(source)
}

// Plugin returns the Spark plug-in jar from the release at commit.
func Plugin(commit string) ([]byte, error) {
	if err := checkCommitExists(commit); err != nil {
		return nil, err
	}
	jar, err := exec.Command("git", "show", commit+":backend/sparkplugin/ha-dispatcher-spark.jar").Output()
	if err != nil {
		return nil, fmt.Errorf("read the plug-in of %s: %w", commit, err)
	}
	return jar, nil
}

// checkCommitExists returns a fixture.UnavailableError if the repository lacks commit, as a shallow clone does.
func checkCommitExists(commit string) error {
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		return &fixture.UnavailableError{Name: "release", Missing: "no commit " + commit, Remedy: "clone the repository with its history"}
	}
	return nil
}

// testdata returns the absolute path of a file in this package's testdata. The callers are tests of other packages,
// which run in other working directories.
func testdata(t fixture.TB, name string) string {
	t.Helper()
	root, err := fixture.ModuleRoot(t.Context())
	if err != nil {
		t.Fatalf("find the module's root: %v", err)
	}
	return filepath.Join(root, "internal/test/released/testdata", name)
}
