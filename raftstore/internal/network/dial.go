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

// ErrNoResponse is what a caller gets from a node that speaks version 1.
var ErrNoResponse = errors.New("the connection ended without an answer")

// version1For is how long a node is assumed to speak version 1.
const version1For = 5 * time.Second

// Dial connects to addr for one purpose. target is the id of the node expected there.
func (m *Mux) Dial(ctx context.Context, kind byte, addr, target string) (net.Conn, error) {
	if kind == KindRaft && m.handlers.DataFormat != nil && m.handlers.DataFormat() >= format.DataFormat2 {
		return m.dialVersion(ctx, format2Protocol, kind, addr, target)
	}
	until, old := m.version1.Load(addr)
	if !old || time.Now().After(until.(time.Time)) {
		conn, err := m.dialVersion(ctx, ProtocolVersion, kind, addr, target)
		if cluster, _ := m.handlers.Self(); !errors.Is(err, ErrNoResponse) || cluster != "" {
			return conn, err
		}
		m.version1.Store(addr, time.Now().Add(version1For))
	}
	return m.dialVersion(ctx, 1, kind, addr, target)
}

func (m *Mux) dialVersion(ctx context.Context, version, kind byte, addr, target string) (net.Conn, error) {
	raw, err := m.connectPromptly(ctx, addr)
	if err != nil {
		return nil, err
	}
	if !m.track(raw, Connection{Kind: kind, To: target, Dialed: time.Now()}) {
		raw.Close()
		return nil, errs.ErrClosed
	}
	keep := context.AfterFunc(ctx, func() { raw.Close() })
	conn, err := m.sendPreamble(ctx, raw, version, kind, target)
	if !keep() {
		err = fmt.Errorf("%s accepted the connection, but has not answered: %w", addr, ctx.Err())
	}
	if err != nil {
		raw.Close()
		m.untrack(raw)
		return nil, err
	}
	return &muxConn{Conn: conn, done: make(chan struct{}), onClose: func() { m.untrack(raw) }}, nil
}

// redialEvery is how often a dial that gets no answer is repeated. The kernel would pause for up to four seconds.
const redialEvery = 500 * time.Millisecond

// connectPromptly opens a connection soon after the path to addr begins to work. The first attempt goes on beside the
// later ones, because the path may only be slow.
func (m *Mux) connectPromptly(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	repeated := make(chan net.Conn, 1)
	timer := time.AfterFunc(redialEvery, func() {
		repeated <- m.redial(ctx, addr)
		cancel()
	})
	conn, err := m.connect(ctx, addr)
	if timer.Stop() {
		return conn, err
	}
	cancel()
	other := <-repeated
	if other == nil {
		return conn, err
	}
	if err == nil {
		conn.Close()
	}
	return other, nil
}

// redial returns nil if ctx ends first.
func (m *Mux) redial(ctx context.Context, addr string) net.Conn {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, redialEvery)
		conn, err := m.connect(attempt, addr)
		if err == nil {
			cancel()
			return conn
		}
		<-attempt.Done()
		cancel()
	}
	return nil
}

// IsPacketLoss reports whether an error means that packets to a node are being lost.
func IsPacketLoss(err error) bool {
	if errors.As(err, new(*net.DNSError)) {
		return false
	}
	failure, ok := errors.AsType[net.Error](err)
	return (ok && failure.Timeout()) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}
