package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// ErrNoResponse means that the other node has sent no response to the preamble. A node that only speaks version 1
// causes this error, because it closes a connection with a later version.
var ErrNoResponse = errors.New("the connection ended without an answer")

// version1Lifetime is how long a node is assumed to speak version 1, before the current version is tried again.
const version1Lifetime = 5 * time.Second

// Dial opens a connection of the given kind to addr, and performs the handshake. target is the ID of the node that is
// expected there, or "" for any. ctx only applies to the dial and the handshake.
//
// Until its cluster has an ID, a member may still run a release that only speaks version 1. So in that case, Dial falls
// back on version 1 if it gets no response.
func (m *Mux) Dial(ctx context.Context, kind byte, addr, target string) (net.Conn, error) {
	if kind == KindRaft && m.handlers.DataFormat != nil && m.handlers.DataFormat() >= format.DataFormat2 {
		return m.dialVersion(ctx, format2Protocol, kind, addr, target)
	}
	until, isVersion1 := m.version1Until.Load(addr)
	if !isVersion1 || time.Now().After(until.(time.Time)) {
		conn, err := m.dialVersion(ctx, ProtocolVersion, kind, addr, target)
		if cluster, _ := m.handlers.Self(); !errors.Is(err, ErrNoResponse) || cluster != "" {
			return conn, err
		}
		m.version1Until.Store(addr, time.Now().Add(version1Lifetime))
	}
	return m.dialVersion(ctx, 1, kind, addr, target)
}

// dialVersion is Dial with a given version of the preamble.
func (m *Mux) dialVersion(ctx context.Context, version, kind byte, addr, target string) (net.Conn, error) {
	raw, err := m.connectWithRedial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if !m.track(raw, Connection{Kind: kind, To: target, Dialed: time.Now()}) {
		raw.Close()
		return nil, errs.ErrClosed
	}
	stopClosing := context.AfterFunc(ctx, func() { raw.Close() })
	conn, err := m.sendPreamble(ctx, raw, version, kind, target)
	if !stopClosing() { // ctx has ended, and closes the connection
		err = fmt.Errorf("%s accepted the connection, but has not answered: %w", addr, ctx.Err())
	}
	if err != nil {
		raw.Close()
		m.untrack(raw)
		return nil, err
	}
	return &muxConn{Conn: conn, done: make(chan struct{}), onClose: func() { m.untrack(raw) }}, nil
}

// redialInterval is how often a dial that gets no response is repeated. The kernel's own retransmissions would pause
// for up to four seconds.
const redialInterval = 500 * time.Millisecond

// connectWithRedial opens a connection, and succeeds soon after a broken path to addr begins to work. If the first
// attempt takes longer than redialInterval, further attempts run beside it. The first is not canceled, because the path
// may only be slow.
func (m *Mux) connectWithRedial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	redialed := make(chan net.Conn, 1)
	timer := time.AfterFunc(redialInterval, func() {
		redialed <- m.redial(ctx, addr)
		cancel()
	})
	conn, err := m.connect(ctx, addr)
	if timer.Stop() {
		return conn, err
	}
	cancel()
	// redial has started, so wait for it. If both have connected, keep only one of the connections.
	other := <-redialed
	if other == nil {
		return conn, err
	}
	if err == nil {
		conn.Close()
	}
	return other, nil
}

// redial starts a dial every redialInterval until one succeeds. It returns nil if ctx ends first.
func (m *Mux) redial(ctx context.Context, addr string) net.Conn {
	for ctx.Err() == nil {
		attemptCtx, cancel := context.WithTimeout(ctx, redialInterval)
		conn, err := m.connect(attemptCtx, addr)
		if err == nil {
			cancel()
			return conn
		}
		<-attemptCtx.Done()
		cancel()
	}
	return nil
}

// IsPacketLoss reports whether err suggests that packets to a node are being lost: it is a timeout, or there is no
// route. A failed DNS lookup says nothing about the path to the node.
func IsPacketLoss(err error) bool {
	if errors.As(err, new(*net.DNSError)) {
		return false
	}
	failure, ok := errors.AsType[net.Error](err)
	return (ok && failure.Timeout()) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}
