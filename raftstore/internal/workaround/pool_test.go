package workaround

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// selfStream connects a transport with itself.
type selfStream struct {
	incoming chan net.Conn
	latest   net.Conn // the accepting end
}

func (s *selfStream) Addr() net.Addr { return &net.TCPAddr{} }

func (s *selfStream) Dial(raft.ServerAddress, time.Duration) (conn net.Conn, err error) {
	conn, s.latest = net.Pipe()
	s.incoming <- s.latest
	return conn, nil
}

func (s *selfStream) Accept() (net.Conn, error) {
	if conn, open := <-s.incoming; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (s *selfStream) Close() error {
	close(s.incoming)
	return nil
}

func TestAHandoverGetsPastADeadConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := &selfStream{incoming: make(chan net.Conn)}
		network := raft.NewNetworkTransport(stream, maxPool, time.Second, io.Discard)
		defer network.Close()
		transport := Transport{NetworkTransport: network, node: new(raftnode.Node)}
		for _, pool := range []string{"no connection", "a dead connection"} {
			go func() {
				select {
				case rpc := <-network.Consumer():
					rpc.Respond(&raft.TimeoutNowResponse{}, nil)
				case <-t.Context().Done():
				}
			}()
			if err := transport.SendTimeoutNow(raftnode.Peer{ID: "n2", Addr: "n2"}); err != nil {
				t.Errorf("with %s in the pool: %v", pool, err)
			}
			stream.latest.Close()
		}
	})
}
