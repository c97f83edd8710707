package diskfault

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// requireMountNamespace skips the test if it cannot mount, unless namespaces are required.
func requireMountNamespace(t *testing.T) {
	t.Helper()
	err := exec.Command("unshare", "--map-root-user", "--mount", "true").Run()
	if err != nil && !strings.Contains(os.Getenv(fixture.RequireEnv), "netns") {
		t.Skip("needs a mount namespace:", err)
	}
}

// SmallDisk runs the test again in a child process with its own mount namespace. In the child, it returns a directory
// on a file system of 8 MiB. In the parent, it returns "" once the child has passed, and the test has nothing left to
// do.
func SmallDisk(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("DISKFAULT_SMALL_DISK")
	if dir == "" {
		requireMountNamespace(t)
		cmd := exec.Command("unshare", "--map-root-user", "--mount", os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "DISKFAULT_SMALL_DISK="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("the test failed in its namespace: %v\n%s", err, out)
		}
		return ""
	}
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Fatal(err)
	}
	return dir
}
