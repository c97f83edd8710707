package containers

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/dockerfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// workDirEnv is set only in the process that runs beside the daemon. It names the directory that prepare has filled.
const workDirEnv = "CONTAINERS_TEST_DIR"

// engine returns the directory of the Docker engine, if this machine can run its daemon.
func engine(ctx context.Context) (string, error) {
	unavailable := func(missing string, err error) error {
		return &fixture.UnavailableError{
			Name: dockerfixture.Name, Missing: fmt.Sprintf("%s (%v)", missing, err), Remedy: "use Debian 12 with cgroups v1, as root",
		}
	}
	if _, err := os.Stat("/sys/fs/cgroup/devices/tasks"); err != nil {
		return "", unavailable("cgroups v1", err)
	}
	if err := fixture.Run(ctx, "unshare", "--net", "--mount", "--pid", "--fork", "ip", "link", "set", "lo", "up"); err != nil {
		return "", unavailable("iproute2, or the right to create namespaces", err)
	}
	return dockerfixture.Engine(ctx)
}

// withDocker calls prepare with the repository's root and an empty directory. Then it runs the test again beside a private
// Docker daemon, where it calls test in that directory instead. Only prepare can use the machine's network, as the go
// command may have to.
func withDocker(t *testing.T, prepare func(root, dir string), test func()) {
	t.Helper()
	if dir := os.Getenv(workDirEnv); dir != "" {
		t.Chdir(dir)
		t.Cleanup(func() { showLogsAfterFailure(t) })
		test()
		return
	}
	engineDir := fixture.Require(t, func() (string, error) { return engine(t.Context()) })
	dir, state := t.TempDir(), t.TempDir()
	prepare(assert.Must(fixture.ModuleRoot(t.Context())), dir)

	// The script is never killed, because it has cgroups to remove. The test inside it has a timeout instead.
	cmd := exec.Command("testdata/with-docker.sh", engineDir, state, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=10m")
	cmd.Env = append(os.Environ(), workDirEnv+"="+dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		daemonLog, _ := os.ReadFile(filepath.Join(state, "log")) // there is none if the script has failed early
		t.Fatalf("the test failed beside Docker: %v\n%s\nthe daemon's log:\n%s", err, out, daemonLog)
	}
	assert.Contains(t, string(out), "--- PASS: "+t.Name())
}

// showLogsAfterFailure adds the output of all containers to the log of a test that has failed.
func showLogsAfterFailure(t *testing.T) {
	if !t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	const script = `docker ps --all; for name in $(docker ps --all --format '{{.Names}}'); do echo "$name:"; docker logs -n 50 "$name"; done`
	out, err := fixture.Command(ctx, "sh", "-c", script).CombinedOutput()
	t.Logf("the containers (error: %v):\n%s", err, out)
}

// run runs a program that must succeed, and returns its standard output without the surrounding white space.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := fixture.Command(t.Context(), program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s has failed: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// buildStatic builds a package of the repository for an image without a C library. That rules out the race detector.
func buildStatic(t *testing.T, root, pkg, binary string, env ...string) {
	t.Helper()
	cmd := fixture.Command(t.Context(), "go", "build", "-race=false", "-ldflags=-s -w", "-o", binary, pkg)
	cmd.Dir = root
	cmd.Env = append(append(os.Environ(), "CGO_ENABLED=0"), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
}

// requireRunning fails the test if a container has ended or been restarted, so that nobody waits for it in vain.
func requireRunning(t *testing.T, containers ...string) {
	t.Helper()
	for _, name := range containers {
		state := run(t, "docker", "container", "inspect", "--format={{.State.Status}} after {{.RestartCount}} restarts", name)
		assert.Equal(t, "the container "+name, state, "running after 0 restarts")
	}
}

// stopAndRemove stops containers, which must end cleanly, and removes them. Only their named volumes remain.
func stopAndRemove(t *testing.T, containers ...string) {
	t.Helper()
	run(t, "docker", append([]string{"stop", "--time=240"}, containers...)...)
	for _, name := range containers {
		assert.Equal(t, "the exit code of "+name, run(t, "docker", "wait", name), "0")
		run(t, "docker", "rm", "--volumes", name)
	}
}
