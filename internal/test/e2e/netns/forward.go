package netns

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Forwarder forwards connections to another address. It makes a server on
// loopback reachable from a network.
type Forwarder struct {
	ln     net.Listener
	target string
	cancel context.CancelFunc // closes all connections
	wg     sync.WaitGroup
	rate   atomic.Int64 // in bytes per second; see Limit
}

// Forward listens on a free port of host, and forwards connections to target.
func Forward(host, target string) (*Forwarder, error) {
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	f := &Forwarder{ln: ln, target: target, cancel: cancel}
	f.wg.Go(func() { f.accept(ctx) })
	return f, nil
}

// Addr returns the address on which the forwarder listens.
func (f *Forwarder) Addr() string { return f.ln.Addr().String() }

// Limit throttles each connection to the target to this many bytes per second. 0 means no limit.
func (f *Forwarder) Limit(rate int64) { f.rate.Store(rate) }

// throttledConn is a connection whose reads are limited to rate bytes per second, unless rate is 0.
type throttledConn struct {
	net.Conn
	rate *atomic.Int64
}

func (c throttledConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if rate := c.rate.Load(); rate > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
	}
	return n, err
}

// Close closes the listener and all connections.
func (f *Forwarder) Close() {
	_ = f.ln.Close()
	f.cancel()
	f.wg.Wait()
}

func (f *Forwarder) accept(ctx context.Context) {
	for {
		c, err := f.ln.Accept()
		if err != nil {
			return
		}
		f.wg.Go(func() { f.serve(ctx, c) })
	}
}

// serve connects c to the target, and copies data in both directions until either side or ctx ends.
func (f *Forwarder) serve(ctx context.Context, c net.Conn) {
	defer func() { _ = c.Close() }()
	upstream, err := net.Dial("tcp", f.target)
	if err != nil {
		return
	}
	stop := context.AfterFunc(ctx, func() {
		_ = c.Close()
		_ = upstream.Close()
	})
	defer stop()
	f.wg.Go(func() { pipe(upstream, throttledConn{c, &f.rate}) })
	pipe(c, upstream)
}

// pipe copies data until one side ends, and then closes both.
func pipe(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	_ = from.Close()
}
