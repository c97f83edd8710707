package fetch

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// shell runs a command in a directory, and returns its lines in sorted order.
func shell(t *testing.T, dir, command string, input io.Reader) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Dir = dir
	cmd.Stdin = input
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the command %s failed: %v\n%s", command, err, out)
	}
	return slices.Sorted(strings.SplitSeq(strings.TrimSpace(string(out)), "\n"))
}

// startTask fetches files that contain their SHA256 field, and prepares them for a task in workDir. It returns the class path.
func startTask(t *testing.T, sandbox, workDir string, bundled, single Files) string {
	t.Helper()
	if err := os.MkdirAll(sandbox, 0o755); err != nil {
		t.Fatal(err)
	}
	var bundle bytes.Buffer
	err := WriteBundle(&bundle, bundled, func(hash string) (io.ReadCloser, int64, error) {
		return io.NopCloser(strings.NewReader(hash)), int64(len(hash)), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(bundled) > 0 {
		shell(t, sandbox, "cat > "+bundleName+" && tar -xf "+bundleName, &bundle)
	}
	for _, f := range single {
		if err := os.WriteFile(filepath.Join(sandbox, f.Name), []byte(f.SHA256), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	word := "'" + sandbox + "'"
	const withoutLocks = "flock() { false; }; " // as on macOS
	out := shell(t, workDir, withoutLocks+Prepare(word, bundled, single)+LinkResources(word)+`echo "$SPARK_DIST_CLASSPATH"`, nil)
	own := filepath.Dir(out[0])
	if len(out) != 1 || !strings.HasPrefix(filepath.Base(own), ".spark-resources-") {
		t.Fatalf("got %q, want only the directory of the links", out)
	}
	t.Cleanup(func() { _ = os.RemoveAll(own) })
	assert.Equal(t, "the mode of that directory", assert.Must(os.Stat(own)).Mode().Perm(), 0o750)
	return out[0]
}

func TestATaskFindsEachFileOnce(t *testing.T) {
	files := Files{{"it's $(echo code) *", "1\n", true}, {".hidden", "2\n", true}, {"-f", "3\n", true}, {"a.jar", "4\n", false}}
	for name, inBundle := range map[string]int{"single": 0, "mixed": 2, "bundled": 4} {
		t.Run(name, func(t *testing.T) {
			sandbox, workDir := filepath.Join(t.TempDir(), "a sandbox"), t.TempDir()
			classPath := startTask(t, sandbox, workDir, files[:inBundle], files[inBundle:])
			for dir, want := range map[string]string{sandbox: "1234", workDir: "123", classPath: "123"} {
				if got := strings.Join(shell(t, dir, "find -L . -type f -exec cat {} +", nil), ""); got != want {
					t.Errorf("%s has the files %s, want %s", dir, got, want)
				}
			}
		})
	}
}

func TestLinksAreDeletedOnlyAfterTheirSandbox(t *testing.T) {
	root := t.TempDir()
	start := func(sandbox string) string {
		return startTask(t, filepath.Join(root, sandbox), t.TempDir(), nil, Files{{"app.conf", "1", true}})
	}
	kept := map[string]bool{start("agent/slaves/live"): true, start("agent/slaves/gone"): false, start("in-a-container"): true}
	shell(t, root, "rm -r agent/slaves/gone in-a-container", nil)
	start("agent/slaves/next")
	for dir, want := range kept {
		if _, err := os.Stat(dir); (err == nil) != want {
			t.Errorf("%s: %v, want it to exist: %t", dir, err, want)
		}
	}
}
