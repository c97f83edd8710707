package network

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"
)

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
