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

// SmallDisk runs the test again in a mount namespace. There it returns a disk of 8 MiB, and outside it returns "".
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
