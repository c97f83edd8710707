package node

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesostls"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

// sandboxes returns a reader for task files that uses this node's own Mesos credentials.
func (n *Node) sandboxes() (*sandbox.Reader, error) {
	secure, err := n.cfg.mesosTLS()
	if err != nil {
		return nil, err
	}
	credentials, err := mesosutil.CredentialsFrom(n.cfg.Spark.Lookup, n.cfg.env)
	if err != nil {
		return nil, err
	}
	return &sandbox.Reader{
		Master:      func() string { return n.state.Framework().Master },
		Credentials: credentials,
		// Limit idle connections: requests may go to any of thousands of agents, and to some of them constantly.
		Client: &http.Client{Transport: &http.Transport{
			DialContext:     dial.ContextFunc(n.cfg.Network, net.Dialer{}),
			TLSClientConfig: mesostls.Compatible(secure), MaxIdleConns: 100, IdleConnTimeout: 5 * time.Second,
			ForceAttemptHTTP2: secure == nil,
		}},
	}, nil
}

// answer passes another node's question to this node's dispatcher.Leader, waiting for it to be created first.
func (n *Node) answer(ctx context.Context, question []byte) ([]byte, error) {
	select {
	case <-n.assembled:
		if string(question) == deadlocksQuery {
			return n.deadlocks.answer()
		}
		return n.leader.Answer(ctx, question)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
