//go:build linux

package kubernetes

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// No other process shares the test's network namespace, so addresses and ports can be fixed.
const (
	apiServerURL = "https://127.0.0.1:6443"
	etcdURL      = "http://127.0.0.1:2379"
	bridge       = "pods"
	bridgeIP     = "10.244.0.1" // where CoreDNS listens
	nodeName     = "machine"
	namespace    = "prod"

	// dnsTTL is how long CoreDNS may give out the address that a pod had before. It is the value that kubeadm sets.
	dnsTTL = 30 * time.Second
)

// cluster is a control plane with one machine, and a namespace that enforces the restricted pod security standard.
type cluster struct {
	setup
	t         *testing.T
	authority *authority
	api       apiClient
	kubelet   *kubelet
	began     time.Time
}

func startCluster(t *testing.T, s setup) *cluster {
	c := &cluster{setup: s, t: t, authority: newAuthority(), began: time.Now()}
	c.api = apiClient{http: &http.Client{Transport: &http.Transport{TLSClientConfig: c.authority.trust()}}, token: rand.Text()}
	assert.NoError(t, os.Mkdir(c.path("logs"), 0o700))
	t.Cleanup(c.showLogsOfFailure)

	// ip keeps the names of network namespaces in /run, and those of the pods must not appear outside.
	assert.NoError(t, syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	assert.NoError(t, ip(t.Context(),
		"link set lo up",
		"link add "+bridge+" address 02:00:00:00:00:01 up type bridge", // otherwise, its MAC address changes as pods come and go
		"address add "+bridgeIP+"/16 dev "+bridge))

	c.startAPIServer()
	c.start(c.program("kube-controller-manager"), "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0",
		"--controllers=statefulset,endpointslice,serviceaccount,disruption,pvc-protection")
	c.startDNS()
	c.create("/api/v1/nodes", object{"metadata": object{"name": nodeName}})
	c.create("/api/v1/namespaces", object{"metadata": object{"name": namespace, "labels": object{
		"pod-security.kubernetes.io/enforce": "restricted",
		"pod-security.kubernetes.io/warn":    "restricted", // kubectl then fails for the template of a pod too
	}}})
	c.await("the namespace's service account", func() bool {
		return c.api.get(t.Context(), "/api/v1/namespaces/"+namespace+"/serviceaccounts/default", nil) == nil
	})
	c.kubelet = startKubelet(t, c.api, c.Dir)
	return c
}

func (c *cluster) startAPIServer() {
	for name, content := range c.authority.issue("127.0.0.1") {
		c.write(name, content)
	}
	c.write("tokens.csv", c.api.token+",admin,admin,system:masters\n")
	c.write("kubeconfig", encode(object{
		"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": []object{{"name": "test", "cluster": object{"server": apiServerURL, "certificate-authority": c.path("ca.crt")}}},
		"users":    []object{{"name": "admin", "user": object{"token": c.api.token}}},
		"contexts": []object{{"name": "test", "context": object{"cluster": "test", "user": "admin"}}},
	}))
	c.start(c.Etcd, "--data-dir=/run/etcd", "--listen-client-urls="+etcdURL, "--advertise-client-urls="+etcdURL,
		"--listen-peer-urls=http://127.0.0.1:2380")
	c.start(c.program("kube-apiserver"), "--etcd-servers="+etcdURL, "--bind-address=127.0.0.1", "--advertise-address="+bridgeIP,
		"--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
		"--service-cluster-ip-range=10.96.0.0/24", "--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file=tls.key", "--service-account-signing-key-file=tls.key")
	c.await("the API server", func() bool { return c.api.get(c.t.Context(), "/readyz", nil) == nil })
}

func (c *cluster) startDNS() {
	c.write("Corefile", fmt.Sprintf(`.:53 {
	bind %[1]s
	kubernetes cluster.local {
		kubeconfig %[2]s
		ttl %[3]d
	}
	cache %[3]d
}
`, bridgeIP, c.path("kubeconfig"), int(dnsTTL.Seconds())))
	c.start(c.program("coredns"), "-conf=Corefile")
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, bridgeIP+":53")
	}}
	c.await("CoreDNS", func() bool {
		_, err := resolver.LookupHost(c.t.Context(), "kubernetes.default.svc.cluster.local.")
		return err == nil
	})
}

// start runs a server of the control plane until the test ends.
func (c *cluster) start(program string, args ...string) {
	log := assert.Must(os.Create(c.path("logs", filepath.Base(program)+".log")))
	defer log.Close()
	cmd := fixture.Command(c.t.Context(), program, args...)
	cmd.Dir = c.Dir
	cmd.Stdout, cmd.Stderr = log, log
	assert.NoError(c.t, cmd.Start())
	var running sync.WaitGroup
	running.Go(func() {
		if err := cmd.Wait(); c.t.Context().Err() == nil {
			c.t.Errorf("%s has exited: %v", program, err)
		}
	})
	c.t.Cleanup(running.Wait)
}

// kubectl runs kubectl in the namespace, and returns its output. A warning fails the test.
func (c *cluster) kubectl(args ...string) string {
	c.t.Helper()
	options := []string{"--kubeconfig=kubeconfig", "--cache-dir=kubectl-cache", "--warnings-as-errors", "-n", namespace}
	cmd := exec.Command(c.program("kubectl"), append(options, args...)...)
	cmd.Dir = c.Dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("kubectl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (c *cluster) create(path string, body object) {
	c.t.Helper()
	assert.NoError(c.t, c.api.call(c.t.Context(), http.MethodPost, path, body, nil))
}

// await waits for a condition. It gives up as soon as something in the background has failed the test.
func (c *cluster) await(what string, ok func() bool) {
	c.t.Helper()
	testutil.WaitUntil(c.t, what, func() bool {
		if c.t.Failed() {
			c.t.Fatalf("stopped waiting for %s", what)
		}
		if ok() {
			return true
		}
		time.Sleep(pollInterval) // spares the API server
		return false
	})
}

// step notes in the log what the test does next.
func (c *cluster) step(what string) {
	c.t.Helper()
	c.t.Logf("%v: %s", time.Since(c.began).Round(time.Second), what)
}

func (c *cluster) showLogsOfFailure() {
	if !c.t.Failed() {
		return
	}
	for _, path := range assert.Must(filepath.Glob(c.path("logs", "*.log"))) {
		lines := strings.SplitAfter(string(assert.Must(os.ReadFile(path))), "\n")
		c.t.Logf("the end of %s:\n%s", filepath.Base(path), strings.Join(lines[max(0, len(lines)-40):], ""))
	}
}

func (c *cluster) path(names ...string) string { return filepath.Join(c.Dir, filepath.Join(names...)) }

func (c *cluster) program(name string) string { return filepath.Join(c.Programs, name) }

func (c *cluster) write(name, content string) {
	c.t.Helper()
	assert.NoError(c.t, os.WriteFile(c.path(name), []byte(content), 0o600))
}

// ip runs commands of iproute2, and stops at the first that fails.
func ip(ctx context.Context, commands ...string) error {
	for _, command := range commands {
		if err := fixture.Run(ctx, "ip", strings.Fields(command)...); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	return nil
}
