package zkfixture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster/child"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Name is the name of the fixture in HA_DISPATCHER_REQUIRE.
const Name = "zookeeper"

// JarsEnv is the environment variable that names an alternative directory for the jars.
const JarsEnv = "HA_DISPATCHER_ZOOKEEPER_JARS"

const (
	debianJars   = "/usr/share/java"
	startTimeout = 60 * time.Second
	tickInterval = 100 * time.Millisecond // ZooKeeper's tickTime
)

// jars are the jars that the server may need. Only ZooKeeper's own are required,
// because the others depend on its version.
var jars = []string{
	"zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-simple", "metrics-core", "snappy-java",
	"commons-cli", "commons-io", "commons-lang3", "netty-all", "jackson-core", "jackson-databind", "jackson-annotations",
}

// Server is a ZooKeeper server. Its methods are not safe for concurrent use.
type Server struct {
	dir     string
	port    *port.Port
	process *child.Process
}

// Start runs a server with its data in dir, which must be empty and is not
// removed. It returns when the server responds.
func Start(ctx context.Context, dir string) (*Server, error) {
	classPath, err := findJars()
	if err != nil {
		return nil, err
	}
	p, err := port.Reserve()
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir, port: p}
	s.process = &child.Process{Name: "ZooKeeper", LogPath: filepath.Join(dir, "log"), TailLines: 30, Args: []string{
		"java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		"-Dzookeeper.forceSync=no", "-Dzookeeper.jmx.log4j.disable=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", classPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", s.configPath(),
	}}
	if err = s.configure(); err == nil {
		err = s.Restart(ctx)
	}
	if err != nil {
		p.Release()
		return nil, err
	}
	return s, nil
}

// Require runs a server for the duration of a test; see fixture.Require.
func Require(t fixture.TB) *Server {
	t.Helper()
	s := fixture.Require(t, func() (*Server, error) { return Start(t.Context(), t.TempDir()) })
	t.Cleanup(s.Close)
	return s
}

// findJars returns the server's class path, or a fixture.UnavailableError if Java or ZooKeeper is not installed.
func findJars() (string, error) {
	const remedy = "install it (Debian: apt-get install zookeeper)"
	if _, err := exec.LookPath("java"); err != nil {
		return "", &fixture.UnavailableError{Name: Name, Missing: "no java in PATH", Remedy: remedy}
	}
	dir := cmp.Or(os.Getenv(JarsEnv), debianJars)
	var found []string
	for _, jar := range jars {
		path := filepath.Join(dir, jar+".jar")
		if _, err := os.Stat(path); err == nil {
			found = append(found, path)
		} else if strings.HasPrefix(jar, Name) {
			return "", &fixture.UnavailableError{Name: Name, Missing: "no " + path, Remedy: remedy}
		}
	}
	return strings.Join(found, ":"), nil
}

func (s *Server) configPath() string { return filepath.Join(s.dir, "zoo.cfg") }

// configure writes the server's configuration file.
func (s *Server) configure() error {
	text := fmt.Sprintf(`tickTime=%d
maxSessionTimeout=10000
dataDir=%s
clientPortAddress=127.0.0.1
clientPort=%s
admin.enableServer=false
4lw.commands.whitelist=*
`, tickInterval.Milliseconds(), filepath.Join(s.dir, "data"), s.port)
	return os.WriteFile(s.configPath(), []byte(text), 0o644)
}

// Restart restarts a stopped or killed server with its port and data.
func (s *Server) Restart(ctx context.Context) error {
	if s.process.Running() {
		return errors.New("zkfixture: the server is running")
	}
	if err := s.process.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := s.process.Await(ctx, 50*time.Millisecond, s.isServing); err != nil {
		s.Kill()
		return err
	}
	return nil
}

// Rebuild replaces the server by an empty one on the same port.
func (s *Server) Rebuild(ctx context.Context) error {
	s.Kill()
	if err := os.RemoveAll(filepath.Join(s.dir, "data")); err != nil {
		return err
	}
	return s.Restart(ctx)
}

// isServing reports whether the server accepts client sessions, which the command "ruok" would not tell.
func (s *Server) isServing() bool { return strings.Contains(s.status(), "Mode:") }

// Version returns the version that the running server reports, such as 3.8.0.
func (s *Server) Version() string {
	version, _, _ := strings.Cut(strings.TrimPrefix(s.status(), "Zookeeper version: "), "-")
	return version
}

// status returns the server's response to the command "srvr", or "" if there is none.
func (s *Server) status() string {
	conn, err := net.DialTimeout("tcp", s.Addr(), time.Second)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := conn.Write([]byte("srvr")); err != nil {
		return ""
	}
	response, _ := io.ReadAll(conn)
	return string(response)
}

// Addr returns the host:port for clients.
func (s *Server) Addr() string { return s.port.Addr() }

// Stop stops the server gracefully. Sessions continue after a restart.
func (s *Server) Stop() { s.process.Stop(10 * time.Second) }

// Kill ends the server like a crash. It does nothing if the server is not
// running.
func (s *Server) Kill() { s.process.Kill() }

// Close kills the server and releases its port. The server must not be restarted afterward.
func (s *Server) Close() {
	s.Kill()
	s.port.Release()
}

// Freeze suspends the server's process until Thaw: its connections stay open,
// but it does not respond.
func (s *Server) Freeze() { _ = s.process.Signal(syscall.SIGSTOP) }

// Thaw resumes a frozen server.
func (s *Server) Thaw() { _ = s.process.Signal(syscall.SIGCONT) }
