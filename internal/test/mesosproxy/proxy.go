// Package mesosproxy is a proxy between one node of a test cluster and Mesos, for injecting connection failures.
package mesosproxy

import (
	"context"
	"net"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Mode is what a Proxy does with connections.
type Mode int

// The modes.
const (
	Open   Mode = iota // forward connections
	Refuse             // break existing connections, and refuse new ones
	Silent             // keep connections open, but delay their data
)

// Proxy forwards the connections between one node and Mesos.
type Proxy struct {
	ln      net.Listener
	target  string
	network raftstore.Transport
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu           sync.Mutex // guards the fields below
	mode         Mode
	changed      chan struct{} // closed and replaced when the mode is set or connections are dropped
	delayedConns int           // connections with delayed data
	conns        map[net.Conn]struct{}
}

// New listens on the network's loopback address, and connects to target.
func New(target string, network raftstore.Transport) (*Proxy, error) {
	ln, err := network.Listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{
		ln: ln, network: network, target: target, changed: make(chan struct{}), conns: make(map[net.Conn]struct{}),
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	p.wg.Go(func() { p.accept(ctx) })
	return p, nil
}

// Addr returns the address that the node uses for Mesos.
func (p *Proxy) Addr() string { return p.ln.Addr().String() }

// accept serves each incoming connection in a goroutine of its own, until the listener is closed.
func (p *Proxy) accept(ctx context.Context) {
	for {
		in, err := p.ln.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.forward(ctx, in) })
	}
}

// forward connects in to the target, and copies data in both directions until either side ends. The dial blocks while
// the network is partitioned.
func (p *Proxy) forward(ctx context.Context, in net.Conn) {
	defer p.closeConns(in)
	if !p.track(ctx, in) {
		return
	}
	out, err := p.network.Dial(ctx, p.target)
	if err != nil {
		return
	}
	defer p.closeConns(out)
	if p.track(ctx, out) {
		p.wg.Go(func() { p.copy(out, in) })
		p.copy(in, out)
	}
}

// track registers c, so that Drop can close it. It returns false if the proxy is closed or refuses connections.
func (p *Proxy) track(ctx context.Context, c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil || p.mode == Refuse {
		return false
	}
	p.conns[c] = struct{}{}
	return true
}

// copy forwards data in one direction, subject to the mode, and closes both connections when it ends.
func (p *Proxy) copy(from, to net.Conn) {
	defer p.closeConns(from, to)
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if !p.waitUntilOpen(from, n) {
			return
		}
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// waitUntilOpen blocks while the mode is Silent. It returns true once the data that was read from c may be forwarded,
// and false if c must be closed instead. n is the number of bytes read; if there are any, c counts toward DelayedConns
// during the wait.
func (p *Proxy) waitUntilOpen(c net.Conn, n int) bool {
	for counted := false; ; {
		p.mu.Lock()
		_, tracked := p.conns[c]
		mode, changed := p.mode, p.changed
		if delaying := tracked && mode == Silent && n > 0; delaying && !counted {
			p.delayedConns++
			counted = true
		} else if !delaying && counted {
			p.delayedConns--
		}
		p.mu.Unlock()
		if !tracked || mode == Refuse {
			return false
		}
		if mode == Open {
			return true
		}
		<-changed
	}
}

// closeConns closes connections and stops tracking them.
func (p *Proxy) closeConns(conns ...net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range conns {
		delete(p.conns, c)
		c.Close()
	}
}

// Set changes the mode. Changing it to Refuse also breaks the existing connections.
func (p *Proxy) Set(m Mode) {
	p.mu.Lock()
	p.mode = m
	p.wakeLocked()
	p.mu.Unlock()
	if m == Refuse {
		p.Drop()
	}
}

// wakeLocked makes all calls of waitUntilOpen check again. p.mu must be held.
func (p *Proxy) wakeLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// Drop breaks all connections.
func (p *Proxy) Drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		delete(p.conns, c)
		c.Close()
	}
	p.wakeLocked()
}

// Close breaks all connections, and waits for the proxy to stop.
func (p *Proxy) Close() {
	p.cancel()
	p.ln.Close()
	p.Drop()
	p.wg.Wait()
}

// DelayedConns returns how many connections have delayed data.
func (p *Proxy) DelayedConns() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delayedConns
}

// Opener puts Mesos on the network of a storetest cluster that uses real or simulated TCP. It gives each process the address
// of its own proxy to the master, which is closed with the process. open must set the process's Close and Crash.
func Opener[T any](
	master string, open func(ctx context.Context, cfg raftstore.Config, master string) (storetest.Process[T], error),
) storetest.Opener[T] {
	return func(ctx context.Context, cfg raftstore.Config) (storetest.Process[T], error) {
		proxy, err := New(master, cfg.Transport)
		if err != nil {
			return storetest.Process[T]{}, err
		}
		p, err := open(ctx, cfg, proxy.Addr())
		if err != nil {
			proxy.Close()
			return p, err
		}
		stop, crash := p.Close, p.Crash
		p.Close = func(ctx context.Context) error {
			defer proxy.Close()
			return stop(ctx)
		}
		p.Crash = func() {
			defer proxy.Close()
			proxy.Set(Refuse) // a dead process tells Mesos nothing more
			crash()
		}
		return p, nil
	}
}
