package e2e_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// requireNginx returns the path of nginx.
func requireNginx(t *testing.T) string {
	t.Helper()
	return fixture.Require(t, func() (string, error) {
		path, err := exec.LookPath("nginx")
		if err != nil {
			return "", &fixture.UnavailableError{Name: "nginx", Missing: "no nginx", Remedy: "apt-get install nginx"}
		}
		return path, nil
	})
}

// startNginx starts a reverse proxy with nginx's defaults, and returns its URL. It uses the first of the servers that responds.
// It speaks HTTP/1.0 to them, as releases before 1.29.7 do by default, so a response that is cut off looks complete.
func startNginx(t *testing.T, nginx string, servers ...string) string {
	t.Helper()
	dir, listen := shortDir(t), netutil.ReserveAddr(t)
	upstream := "server " + address(servers[0]) + ";"
	for _, server := range servers[1:] {
		upstream += " server " + address(server) + " backup;"
	}
	conf := filepath.Join(dir, "nginx.conf")
	assert.NoError(t, os.WriteFile(conf, fmt.Appendf(nil, `daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off;
			client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
			upstream localhost { %s }
			server { listen %s; location /spark/ { proxy_http_version 1.0; proxy_pass http://localhost/; } }
		}`, upstream, listen), 0o644))
	cmd := fixture.Command(t.Context(), nginx, "-p", dir, "-c", conf, "-e", "error.log")
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	testutil.WaitUntil(t, "nginx listens", func() bool {
		conn, err := net.Dial("tcp", listen)
		return err == nil && conn.Close() == nil
	})
	return "http://" + listen + "/spark"
}

func TestRealNginxHidesNothingFromTheCommandLine(t *testing.T) {
	t.Parallel()
	nginx := requireNginx(t)
	c := start(t, devcluster.Options{})
	leader := c.ready(t)
	follower := (leader + 1) % 3
	server := " --server " + startNginx(t, nginx, c.rest(follower), c.rest(leader))

	goOn := filepath.Join(c.dir, "go-on")
	var out testutil.LogBuffer
	follow := fixture.Command(t.Context(), binary(t), append(strings.Fields("submit --follow"+server),
		"--command", "echo first; until test -e "+goOn+"; do sleep 0.1; done; echo second")...)
	follow.Stdout = &out
	assert.NoError(t, follow.Start())
	testutil.WaitUntil(t, "the first line", func() bool { return strings.Contains(out.String(), "first") })
	assert.NoError(t, c.Signal(follower, syscall.SIGTERM, true))
	assert.NoError(t, os.WriteFile(goOn, nil, 0o644))
	assert.NoError(t, follow.Wait())
	assert.Contains(t, out.String(), "first\nsecond\n")
	assert.Equal(t, "the first lines", strings.Count(out.String(), "first\n"), 1)

	c.shell(t, "ha-dispatcher cluster snapshot save backup"+server+"; ha-dispatcher cluster snapshot inspect backup", true)
	assert.Contains(t, c.shell(t, "head -c 2M /dev/urandom >app.jar; ha-dispatcher submit --upload --class A"+server+" app.jar", false),
		"client_max_body_size")
}

func TestRealNginxHidesNothingFromTheClientsOfAService(t *testing.T) {
	t.Parallel()
	nginx, tokens := requireNginx(t), annsTokenFile(t)
	const addRoute remote.Kind[int, int] = "add"
	var kinds raftstore.Kinds[int]
	add := raftstore.Register(&kinds, "add", func(sum *int, n int) (int, error) {
		*sum += n
		return *sum, nil
	})
	cfg := raftstore.Config{
		NodeID: "n1", DataDir: t.TempDir(), Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
		Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler),
	}
	node := assert.Must(raftstore.Replicate(t.Context(), cfg, kinds.Apply))
	defer node.Close(context.Background())
	mux := http.NewServeMux()
	mux.Handle("/", assert.Must(httpapi.NewHandler(node, httpapi.Options{Caller: httpapi.Anyone}, httpapi.Kind(addRoute, add))))
	mux.Handle("/cluster/", assert.Must(operator.NewHandler(node.Store, operator.HandlerConfig{TokenFile: tokens, Logger: cfg.Logger})))
	var loseResponse atomic.Bool // of the next change that is executed
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && loseResponse.Swap(false) {
			mux.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		mux.ServeHTTP(w, r)
	}))
	defer service.Close()
	proxy := startNginx(t, nginx, service.URL)

	client := assert.Must(remote.NewClient(remote.Config{Servers: []string{proxy}}))
	defer client.Close()
	assert.Equal(t, "the sum", assert.Must(addRoute.Do(t.Context(), client, 1)), 1)
	loseResponse.Store(true)
	assert.Equal(t, "the sum after a lost response", assert.Must(addRoute.Do(t.Context(), client, 2)), 3)

	admin := operator.NewCLI("service cluster", cfg, kinds.Apply)
	admin.Stdout, admin.Stderr = io.Discard, io.Discard
	run := func(command string, args ...string) int {
		return admin.Run(t.Context(), append([]string{command, "-server", proxy, "-token-file", tokens}, args...))
	}
	assert.Equal(t, "the exit code of a backup", run("backup", filepath.Join(t.TempDir(), "backup")), console.ExitOK)
	loseResponse.Store(true)
	assert.Equal(t, "the exit code of a change whose response is lost", run("purge", "-yes"), console.ExitUnknown)
}
