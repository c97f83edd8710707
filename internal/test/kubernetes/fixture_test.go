//go:build linux

package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const (
	fixtureName       = "kubernetes"
	kubernetesVersion = "1.34.3"
	coreDNSVersion    = "1.8.4"

	// setupEnv is set for the copy of a test that runs in the namespaces. It holds the test's setup as JSON.
	setupEnv = "HA_DISPATCHER_TEST_KUBERNETES"
)

// unshare prepares a command to be the first process of new namespaces. When it ends, the kernel kills all others in them.
func unshare(command ...string) *exec.Cmd {
	options := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	return exec.Command("unshare", append(options, command...)...)
}

// setup is what a test gets ready before it enters the namespaces, where nothing can be downloaded.
type setup struct {
	Repository string // the root of the module
	Programs   string // the directory with kubectl and the servers
	Etcd       string // the path of etcd
	Executable string // the program under test
	Changed    string // the same with the test's change, if it has one
	Dir        string // for all files of the test
}

func TestMain(m *testing.M) {
	if description := os.Getenv(containerEnv); description != "" {
		fmt.Fprintln(os.Stderr, "start the container:", becomeContainer(description))
		os.Exit(128)
	}
	os.Exit(m.Run())
}

// change replaces the only occurrence of a text in a source file of a program.
type change struct{ file, from, to string }

// inCluster builds the program in a directory of the repository. It then runs the test again in namespaces of its own, and there calls
// body with a new cluster.
func inCluster(t *testing.T, program string, changed *change, body func(*cluster)) {
	if encoded := os.Getenv(setupEnv); encoded != "" {
		body(startCluster(t, decode[setup](t, encoded)))
		return
	}
	s := setup{Programs: fixture.Require(t, func() (string, error) { return install(t.Context()) })}
	s.Etcd = fixture.Require(t, func() (string, error) { return fixture.Etcd(t.Context()) })
	t.Parallel()
	s.Repository = assert.Must(fixture.ModuleRoot(t.Context()))
	s.Dir = t.TempDir()
	s.Executable = filepath.Join(s.Dir, filepath.Base(program))
	s.build(t, "-o", s.Executable, "./"+program)
	if changed != nil {
		s.Changed = s.Executable + "-changed"
		s.build(t, "-o", s.Changed, "-overlay", changed.overlay(t, filepath.Join(s.Repository, program)), "./"+program)
	}

	again := unshare(assert.Must(os.Executable()), "-test.v", "-test.run=^"+t.Name()+"$")
	if deadline, ok := t.Deadline(); ok {
		// The copy times out first, because its stacks show where it hangs.
		again.Args = append(again.Args, fmt.Sprint("-test.timeout=", time.Until(deadline)*19/20))
	}
	again.Env = []string{"PATH=" + os.Getenv("PATH"), setupEnv + "=" + encode(s)} // no proxy and no KUBECONFIG
	again.Stdout = t.Output()
	again.Stderr = again.Stdout
	again.SysProcAttr = testutil.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGKILL)
	if err := again.Run(); err != nil {
		t.Fatalf("the test failed in its namespaces: %v", err)
	}
}

func (s setup) build(t *testing.T, args ...string) {
	build := fixture.Command(t.Context(), "go", append([]string{"build", "-ldflags=-s -w"}, args...)...)
	build.Dir = s.Repository
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK="+filepath.Join(s.Repository, "tools", "examples.work"))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build with %v: %v\n%s", args, err, out)
	}
}

// overlay returns a file for go build -overlay that makes the change to the program in a directory.
func (c change) overlay(t *testing.T, dir string) string {
	original := filepath.Join(dir, c.file)
	changed := filepath.Join(t.TempDir(), c.file)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	text := string(assert.Must(os.ReadFile(original)))
	assert.Equal(t, "occurrences of "+c.from+" in "+c.file, strings.Count(text, c.from), 1)
	assert.NoError(t, os.WriteFile(changed, []byte(strings.Replace(text, c.from, c.to, 1)), 0o600))
	assert.NoError(t, os.WriteFile(overlay, []byte(encode(object{"Replace": object{original: changed}})), 0o600))
	return overlay
}

// install returns the directory with the programs of Kubernetes and CoreDNS.
func install(ctx context.Context) (string, error) {
	if out, err := unshare("ip", "link", "add", "type", "bridge").CombinedOutput(); err != nil {
		return "", unavailable(fmt.Sprintf("cannot create namespaces with a bridge (%v %s)", err, out), "run as root, with iproute2")
	}
	name := "kubernetes-" + kubernetesVersion + "-coredns-" + coreDNSVersion
	prefix, err := fixture.Cached(ctx, fixtureName, name, fixture.Exists, func(scratch string) error {
		if _, err := exec.LookPath("micromamba"); err != nil {
			return unavailable("micromamba is not on the PATH", "install it, so that it can get Kubernetes and CoreDNS from conda-forge")
		}
		err := fixture.Run(ctx, "micromamba", "create", "--quiet", "--yes", "--prefix", filepath.Join(scratch, name),
			"--override-channels", "--channel", "conda-forge",
			"kubernetes-server=="+kubernetesVersion, "kubernetes-client=="+kubernetesVersion, "coredns=="+coreDNSVersion)
		if err != nil {
			return unavailable(err.Error(), "let micromamba reach conda-forge")
		}
		return nil
	})
	return filepath.Join(prefix, "bin"), err
}

func unavailable(missing, remedy string) error {
	return &fixture.UnavailableError{Name: fixtureName, Missing: missing, Remedy: remedy}
}

func encode(value any) string { return string(assert.Must(json.Marshal(value))) }

func decode[V any](t *testing.T, text string) V {
	t.Helper()
	var value V
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("got %q, want JSON: %v", text, err)
	}
	return value
}
