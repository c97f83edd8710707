package network

import (
	"context"
	"net"
	"time"
)

// keepAlive makes the kernel drop a connection whose peer has been silent for about 10 s. The probes are frequent,
// because nothing else ends the wait for a response from a host that has rebooted.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 9}

// ListenTCP opens a TCP port, whose connections use keep-alive probes. The port can be opened again right after the
// listener is closed.
func ListenTCP(addr string) (net.Listener, error) {
	ln, err := listenTCP(net.ListenConfig{KeepAliveConfig: keepAlive}, addr)
	if err != nil {
		return nil, err
	}
	return tcpListener{ln.(*net.TCPListener)}, nil
}

// DialTCP opens a TCP connection that uses keep-alive probes.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive}
	return d.DialContext(ctx, "tcp", addr)
}

// tcpListener releases its port when it is closed. On Linux, it does so even if a
// child process that is just being started still holds a copy of the socket.
type tcpListener struct{ *net.TCPListener }

func (l tcpListener) Close() error {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(stopListening)
	}
	return l.TCPListener.Close()
}

// WriteChunkSize is how many bytes WriteInChunks must be able to send within one timeout.
const WriteChunkSize = 64 << 10

// WriteInChunks writes all of p, and fails if any chunk takes longer than timeout. Unlike a single deadline, that lets
// a large message cross a slow link, and still detects a peer that has stopped reading. It leaves a write deadline set
// on c.
func WriteInChunks(c net.Conn, p []byte, timeout time.Duration) (written int, err error) {
	for err == nil && written < len(p) {
		var n int
		c.SetWriteDeadline(time.Now().Add(timeout))
		n, err = c.Write(p[written:min(len(p), written+WriteChunkSize)])
		written += n
	}
	return written, err
}
