package peerrpc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/rpc"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestOnlyACallOnAConnectionThatWasAlreadyDeadCountsAsNotSent(t *testing.T) {
	for closedHere, want := range map[bool]error{false: errs.ErrNoLeader, true: errs.ErrOutcomeUnknown} {
		synctest.Test(t, func(t *testing.T) {
			c, peer := NewClient(raftnode.New("n1", slog.New(slog.DiscardHandler), nil), nil, 0), raftnode.Peer{ID: "n2", Addr: "n2"}
			conn, _ := net.Pipe()
			dead := &connection{addr: peer.Addr, client: rpc.NewClient(conn), closed: closedHere}
			assert.NoError(t, dead.client.Close())
			c.conns[peer.ID] = dead
			dialing := new(syncutil.Mutex) // another caller's dial hangs
			assert.NoError(t, dialing.Acquire(t.Context()))
			c.dialing.Store(peer, dialing)

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.Call(ctx, peer, "Position", Request{})
			assert.ErrorIs(t, "the call", err, want)
			assert.Equal(t, "whether it has waited for a new connection", errors.Is(err, context.DeadlineExceeded), !closedHere)
			assert.Equal(t, "the cached connection", c.lookup(peer), nil)
		})
	}
}

// earlierRelease is a node that has only one method.
type earlierRelease struct{}

func (earlierRelease) Position(*Request, *Reply) error { return errors.New("it has failed") }

func TestACallOfAMethodThatThePeerLacksIsKnownToHaveNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peer := NewClient(raftnode.New("n1", slog.New(slog.DiscardHandler), nil), nil, 0), raftnode.Peer{ID: "n2", Addr: "n2"}
		defer c.Close()
		here, there := net.Pipe()
		server := rpc.NewServer()
		assert.NoError(t, server.RegisterName("Store", earlierRelease{}))
		go server.ServeConn(there)
		c.conns[peer.ID] = &connection{addr: peer.Addr, client: rpc.NewClient(here)}

		_, err := c.Call(t.Context(), peer, "Purge", Request{})
		assert.ErrorIs(t, "the missing method", err, errs.ErrPeerTooOld)
		assert.Equal(t, "whether its outcome is unknown", errors.Is(err, errs.ErrOutcomeUnknown), false)
		_, err = c.Call(t.Context(), peer, "Position", Request{})
		assert.ErrorIs(t, "a method that has run", err, errs.ErrOutcomeUnknown)
	})
}
