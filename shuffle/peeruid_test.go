//go:build linux && !portable

package shuffle_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

const connectionEnded = "the connection ended"

// endings are the ways in which a client can end its connection.
var endings = map[string]func(*net.TCPConn){
	"close":      func(c *net.TCPConn) { c.Close() },
	"half-close": func(c *net.TCPConn) { c.CloseWrite() },
	"reset":      func(c *net.TCPConn) { c.SetLinger(0); c.Close() },
}

// connected returns both ends of a connection on the loopback interface. family is IPv4, IPv6 or, for an IPv6 socket with an
// IPv4 address at that end, "mapped client" or "mapped server".
func connected(t *testing.T, family string) (client, server *net.TCPConn) {
	t.Helper()
	mapped := [16]byte{10: 0xff, 11: 0xff, 12: 127, 15: 1}
	socket := func(ipv6 bool, ip [16]byte, port int) (*os.File, unix.Sockaddr) {
		domain, address := unix.AF_INET, unix.Sockaddr(&unix.SockaddrInet4{Addr: [4]byte(ip[12:]), Port: port})
		if ipv6 {
			domain, address = unix.AF_INET6, &unix.SockaddrInet6{Addr: ip, Port: port}
		}
		return os.NewFile(uintptr(assert.Must(unix.Socket(domain, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))), family), address
	}
	ip := mapped
	if family == "IPv6" {
		ip = [16]byte{15: 1}
	}
	listening, address := socket(family == "IPv6" || family == "mapped server", ip, 0)
	defer listening.Close()
	assert.NoError(t, unix.Bind(int(listening.Fd()), address))
	assert.NoError(t, unix.Listen(int(listening.Fd()), 1))
	l := assert.Must(net.FileListener(listening))
	defer l.Close()
	dialing, address := socket(family == "IPv6" || family == "mapped client", ip, l.Addr().(*net.TCPAddr).Port)
	defer dialing.Close()
	assert.NoError(t, unix.Connect(int(dialing.Fd()), address))
	client, server = assert.Must(net.FileConn(dialing)).(*net.TCPConn), assert.Must(l.Accept()).(*net.TCPConn)
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

// families returns the arguments for connected that this machine supports.
func families() []string {
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		return []string{"IPv4"}
	}
	l.Close()
	return []string{"IPv4", "IPv6", "mapped client", "mapped server"}
}

// awaitEnd waits until the end of the connection has reached the server, without reading from it.
func awaitEnd(t *testing.T, server *net.TCPConn) {
	t.Helper()
	testutil.WaitUntil(t, "the end to arrive", func() (arrived bool) {
		assert.NoError(t, assert.Must(server.SyscallConn()).Control(func(fd uintptr) {
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
			arrived = n > 0
		}))
		return arrived
	})
}

func TestTheUserOfALocalPeerIsIdentified(t *testing.T) {
	for _, family := range families() {
		_, server := connected(t, family)
		assert.Equal(t, "the user over "+family, assert.Must(shuffle.PeerUID(server)), os.Getuid())
	}
}

func TestARegistrationIsRefusedIfItsConnectionHasEnded(t *testing.T) {
	for _, family := range families() {
		for ending, end := range endings {
			for _, frame := range []shufflewire.Frame{{Type: shufflewire.RPCRequest}, {Type: shufflewire.OneWayMessage}} {
				t.Run(family+"/"+ending+"/"+frame.Type.String(), func(t *testing.T) {
					log := new(testutil.LogBuffer)
					s := start(t, func(c *shuffle.Config) { c.Log = slog.New(slog.NewTextHandler(log, nil)) })
					client, server := connected(t, family)
					dirs := newExecutor(t, "app", "1").loc.Dirs
					frame.Body = shufflewire.AppendMessage(nil, shufflewire.RegisterExecutor{AppID: "app", ExecID: "1", LocalDirs: dirs, SubDirs: 64})
					assert.Must(client.Write(shufflewire.AppendFrame(nil, frame)))
					end(client)
					awaitEnd(t, server)
					shuffle.ServeConn(s, server)
					_, err := dial(t, s, nil).RPC(shufflewire.GetLocalDirs{AppID: "app", ExecIDs: []string{"1"}})
					assert.ErrorContains(t, err, "not registered")
					assert.Contains(t, log.String(), connectionEnded)
				})
			}
		}
	}
}

// heldBack is the client's socket. Once hold is set, it sends what it is given together with the end of the connection.
type heldBack struct {
	*net.TCPConn
	hold bool
}

func (c *heldBack) Write(p []byte) (int, error) {
	if !c.hold {
		return c.TCPConn.Write(p)
	}
	defer c.CloseWrite()
	// TCP_CORK makes the last segment wait for the FIN.
	raw := assert.Must(c.SyscallConn())
	if err := raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) }); err != nil {
		return 0, err
	}
	return c.TCPConn.Write(p)
}

func TestTLSDoesNotHideTheEndOfAConnection(t *testing.T) {
	roots := inKeyDir(t)
	s, _ := startWithSettings(t, withPEM)
	socket := &heldBack{TCPConn: dial(t, s, nil).Conn.(*net.TCPConn)}
	c := newBlockClient(auth.TLSClient(socket, &tls.Config{RootCAs: roots, ServerName: "service"}), 4096, 1<<30)
	newExecutor(t, "app", "1").register(c)
	socket.hold = true
	_, err := c.RPC(shufflewire.RegisterExecutor{AppID: "app", ExecID: "2", LocalDirs: newExecutor(t, "app", "2").loc.Dirs, SubDirs: 64})
	assert.ErrorContains(t, err, connectionEnded)
}

func TestAClosedPeerIsRefusedWhileItsUnreadDataDelaysTheEnd(t *testing.T) {
	for _, family := range families() {
		t.Run(family, func(t *testing.T) {
			client, server := connected(t, family)
			assert.NoError(t, server.SetReadBuffer(4096))
			assert.NoError(t, client.SetWriteDeadline(time.Now().Add(100*time.Millisecond)))
			for { // until the buffers of both ends are full
				if _, err := io.WriteString(client, strings.Repeat("x", 1<<20)); err != nil {
					break
				}
			}
			client.Close()
			_, err := shuffle.PeerUID(server)
			assert.ErrorContains(t, err, connectionEnded)
		})
	}
}

// foreign is a connection whose peer is not in the kernel's tables, like one in another network namespace or on another host.
type foreign struct{ *net.TCPConn }

func (foreign) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestAPeerFromElsewhereIsExemptOnlyWhileItIsConnected(t *testing.T) {
	for _, end := range endings {
		client, server := connected(t, "IPv4")
		assert.Equal(t, "the user", assert.Must(shuffle.PeerUID(foreign{server})), -1)
		end(client)
		awaitEnd(t, server)
		_, err := shuffle.PeerUID(foreign{server})
		assert.ErrorContains(t, err, connectionEnded)
	}
}

// unlisted is a connection whose peer has this host's address, but is not in the kernel's tables.
type unlisted struct{ *net.TCPConn }

func (unlisted) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func TestAnUnlistedPeerOnThisHostIsExemptOnlyIfItAnswers(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	client, server := connected(t, "IPv4")
	assert.Equal(t, "the user", assert.Must(shuffle.PeerUID(unlisted{server})), -1)
	time.Sleep(1100 * time.Millisecond) // longer than the delay of a probe, which the kernel measures
	assert.Equal(t, "the user of an idle connection", assert.Must(shuffle.PeerUID(unlisted{server})), -1)

	// A socket that drops every packet is like one that has gone without a reset.
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	assert.NoError(t, assert.Must(client.SyscallConn()).Control(func(fd uintptr) {
		assert.NoError(t, unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll))
	}))
	_, err := shuffle.PeerUID(unlisted{server})
	assert.ErrorContains(t, err, connectionEnded)
}

// dialAs connects to s with a socket that belongs to a Unix user.
func dialAs(t *testing.T, s *shuffle.Service, uid int) *blockClient {
	c := dial(t, s, nil)
	raw := assert.Must(c.Conn.(syscall.Conn).SyscallConn())
	assert.NoError(t, raw.Control(func(fd uintptr) { assert.NoError(t, unix.Fchown(int(fd), uid, uid)) }))
	return c
}

func requireRoot(t *testing.T) {
	fixture.Require(t, func() (bool, error) {
		if os.Geteuid() != 0 {
			return false, &fixture.UnavailableError{Name: "netns", Missing: "the right to act as another user", Remedy: "run as root"}
		}
		return true, nil
	})
}

func TestRealOtherUnixUsersGetOnlyTheirOwnExecutorsFiles(t *testing.T) {
	requireRoot(t)
	const owner, other = 23456, 12345
	for _, open := range []bool{false, true} {
		log := new(testutil.LogBuffer)
		s := start(t, func(c *shuffle.Config) { c.AllowUnauthenticated, c.Log = open, slog.New(slog.NewTextHandler(log, nil)) })
		as := func(uid int) *blockClient { return dialAs(t, s, uid) }
		e := newExecutor(t, "app", "1")
		e.output(0, 0, 10)
		for _, dir := range e.loc.Dirs {
			assert.NoError(t, os.Chown(dir, owner, owner))
		}
		blocks := shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0}}, false)
		early := as(other)
		earlyStream := assert.Must(early.Open(blocks))
		e.register(as(owner))
		_, err := early.Chunk(earlyStream.StreamID, 0)
		assert.Equal(t, "whether a stream from before the registration is served", err == nil, open)
		for uid, served := range map[int]bool{0: true, owner: true, other: open} {
			c := as(uid)
			_, err := c.Chunk(assert.Must(c.Open(blocks)).StreamID, 0)
			assert.Equal(t, fmt.Sprint("whether the user ", uid, " reads: ", err), err == nil, served)
			_, err = c.RPC(shufflewire.RemoveBlocks{AppID: "app", ExecID: "1", BlockIDs: []string{"rdd_1_1"}})
			assert.Equal(t, fmt.Sprint("whether the user ", uid, " deletes: ", err), err == nil, served)
		}
		intruder := newExecutor(t, "app", "1")
		assert.NoError(t, os.Chown(intruder.loc.Dirs[0], other, other))
		_, err = as(other).RPC(shufflewire.RegisterExecutor{
			AppID: "app", ExecID: "1", LocalDirs: intruder.loc.Dirs[:1], SubDirs: 64,
			ShuffleManager: "org.apache.spark.shuffle.sort.SortShuffleManager",
		})
		assert.Equal(t, fmt.Sprint("whether another user replaces the executor: ", err), err == nil, open)

		assert.Must(as(other).RPC(shufflewire.RegisterDriver{AppID: "app", HeartbeatTimeoutMs: 60_000}))
		assert.Equal(t, "whether another user can set a short timeout", log.Contains("heartbeat_timeout_ms=60000 "), open)
	}
}

func TestRealOtherUnixUsersCannotStartATimeoutAfterARestart(t *testing.T) {
	requireRoot(t)
	e, dataDir := newExecutor(t, "app", "1"), t.TempDir()
	t.Run("before the restart", func(t *testing.T) {
		c := dial(t, start(t, func(c *shuffle.Config) { c.DataDir = dataDir }), nil)
		e.register(c)
		assert.Must(c.RPC(shufflewire.RegisterDriver{AppID: "app", HeartbeatTimeoutMs: 120_000}))
	})
	var passed atomic.Int64
	s := start(t, func(c *shuffle.Config) {
		c.DataDir, c.Now = dataDir, func() time.Time { return time.Unix(0, passed.Load()) }
	})
	other := dialAs(t, s, 12345)
	assert.Must(other.RPC(shufflewire.RegisterDriver{AppID: "own", HeartbeatTimeoutMs: 120_000}))
	assert.Must(other.RPC(shufflewire.Heartbeat{AppID: "own"}))
	_, err := other.RPC(shufflewire.Heartbeat{AppID: "app"})
	passed.Add(int64(time.Hour))
	assert.Elements(t, "the applications whose files are deleted", shuffle.Expired(s), nil)
	assert.ErrorContains(t, err, "unknown app")
}

func TestAPeerFromElsewhereRegistersOnlyIfAnyoneMay(t *testing.T) {
	for _, open := range []bool{false, true} {
		s := start(t, func(c *shuffle.Config) { c.AllowUnauthenticated = open })
		client, server := connected(t, "IPv4")
		var serving sync.WaitGroup
		serving.Go(func() { shuffle.ServeConn(s, foreign{server}) })
		c := newBlockClient(client, 4096, 1<<30)
		_, err := c.RPC(shufflewire.RegisterExecutor{AppID: "app", ExecID: "1", LocalDirs: newExecutor(t, "app", "1").loc.Dirs, SubDirs: 64})
		c.Close()
		serving.Wait()
		assert.Equal(t, fmt.Sprint("whether the registration is accepted: ", err), err == nil, open)
	}
}

func TestRealOtherUnixUsersGetNoFilesOfADiskThatIsMountedAfterARestart(t *testing.T) {
	requireRoot(t)
	e, dataDir := newExecutor(t, "app", "1"), t.TempDir()
	e.output(0, 0, 10)
	inDataDir := func(c *shuffle.Config) { c.DataDir = dataDir }
	t.Run("before the restart", func(t *testing.T) { e.register(dial(t, start(t, inDataDir), nil)) })
	for _, dir := range e.loc.Dirs {
		assert.NoError(t, os.Rename(dir, dir+".away"))
	}
	s := start(t, inDataDir)
	for _, dir := range e.loc.Dirs {
		assert.NoError(t, os.Rename(dir+".away", dir))
	}
	for uid, served := range map[int]bool{0: true, 12345: false} {
		c := dialAs(t, s, uid)
		stream := assert.Must(c.Open(shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0}}, false)))
		_, err := c.Chunk(stream.StreamID, 0)
		assert.Equal(t, fmt.Sprint("whether the user ", uid, " reads: ", err), err == nil, served)
	}
}
