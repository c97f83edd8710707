//go:build !portable

package netutil

import (
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// connected returns both ends of a connection on loopback. prepare gets the client's socket before it connects.
func connected(t *testing.T, prepare func(fd int)) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	ln := assert.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error { return c.Control(func(fd uintptr) { prepare(int(fd)) }) }}
	client, server = assert.Must(d.Dial("tcp", ln.Addr().String())).(*net.TCPConn), assert.Must(ln.Accept())
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

func TestAPeerHasAUserUntilItClosesItsSocket(t *testing.T) {
	client, server := connected(t, func(int) {})
	assert.NoError(t, client.CloseWrite())
	assert.Equal(t, "the user", assert.Must(PeerUser(server)), os.Geteuid())
	assert.NoError(t, CheckPeerUser(server))
	assert.NoError(t, client.Close())
	assert.ErrorIs(t, "the error", CheckPeerUser(server), ErrPeerClosed)
}

func TestAPeerThatIsBoundToAnInterfaceIsFound(t *testing.T) {
	_, server := connected(t, func(fd int) { assert.NoError(t, unix.BindToDevice(fd, "lo")) })
	assert.Equal(t, "the user", assert.Must(PeerUser(server)), os.Geteuid())
}

func TestAPeerThatHasResetItsConnectionIsRefused(t *testing.T) {
	client, server := connected(t, func(int) {})
	assert.NoError(t, client.SetLinger(0))
	assert.NoError(t, client.Close())
	assert.ErrorIs(t, "the error", CheckPeerUser(server), ErrNoPeerUser)
}

func TestAListenerOnThePeersPortIsNotThePeer(t *testing.T) {
	ln := assert.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	_, err := ownerOf(netip.MustParseAddrPort(ln.Addr().String()), netip.MustParseAddrPort("127.0.0.1:1"), 0)
	assert.ErrorIs(t, "the error", err, ErrNoPeerUser)
}

// ErrNoPeerUser exempts a peer from the shuffle service's checks, so it must not stand for a kernel that finds no socket at all.
func TestAKernelThatCannotLookSocketsUpIsReported(t *testing.T) {
	const experimental = 253 // a protocol for which no kernel has a module
	assert.Contains(t, whyNotFound(experimental).Error(), "tcp_diag")
	assert.ErrorIs(t, "the error for TCP", whyNotFound(unix.IPPROTO_TCP), ErrNoPeerUser)
}

func BenchmarkOf(b *testing.B) {
	ln := assert.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	c := assert.Must(net.Dial("tcp", ln.Addr().String()))
	defer c.Close()
	server := assert.Must(ln.Accept())
	defer server.Close()
	for b.Loop() {
		assert.Must(PeerUser(server))
	}
}
