// Package node runs a whole dispatcher node inside your program: the replicated log, the
// framework in Mesos, the REST API and the web pages. It is the node of "ha-dispatcher serve",
// with the same defaults and the same data, and one cluster can have both kinds.
//
//	n, err := node.Start(ctx, node.Config{
//		Raft:   raftstore.Config{NodeID: "n1", DataDir: "/var/lib/dispatcher"},
//		Master: "mesos://mesos1:5050",
//	})
//	defer n.Close(context.Background())
//	err = n.WaitReady(ctx)
//	c, err := client.New(client.Config{Servers: []string{n.URL()}})
//
// That is a cluster of one node, which listens on loopback only. For three nodes on three hosts,
// set Raft.Peers, Raft.TLS, RESTAddr, TLS and Auth. Package nodetest runs a cluster inside a test.
package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// readyPollInterval is the time between two checks of WaitReady.
const readyPollInterval = 50 * time.Millisecond

// Node is a running node. Its methods are safe for concurrent use.
type Node struct{ inner *node.Node }

// Start starts a node, and returns when it serves. It waits neither for the other nodes nor for
// Mesos; [Node.WaitReady] does. ctx applies only to the start: use [Node.Close] to stop the node.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	c, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	for _, warning := range c.Exposed() {
		c.Logger.Warn(warning)
	}
	n, err := node.Start(ctx, c)
	if err != nil {
		return nil, fieldError{err}
	}
	c.Logger.Info("serving", "node", c.ID, "rest", n.RESTURL(), "spark", n.SparkURL(), "webui", n.WebURL(),
		"raft", c.RaftAddr, "version", c.Version)
	return &Node{n}, nil
}

// WaitReady waits until /readyz would succeed: the cluster has a leader that is subscribed to Mesos,
// and this node has caught up. A new cluster refuses drivers until its first subscription. If ctx ends
// first, the error says what is missing. If the node stops, the error is raftstore.ErrClosed.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		select {
		case <-n.inner.Done():
			return errors.Join(raftstore.ErrClosed, n.inner.Err())
		default:
		}
		ready, checks := n.inner.Ready(ctx)
		if ready {
			return nil
		}
		if !retry.Sleep(ctx, readyPollInterval) {
			failed := checks[slices.IndexFunc(checks, func(c node.Check) bool { return !c.OK })]
			return fmt.Errorf("node: not ready: %s: %s: %w", failed.Name, failed.Message, ctx.Err())
		}
	}
}

// URL returns the URL of the REST API, for package client. Client.Cluster lists the addresses of all
// nodes, including those of their web pages.
func (n *Node) URL() string { return n.inner.RESTURL() }

// Store returns the node's log, for its status and its members. The log's Failed channel is closed when the node has
// stopped by itself, for example because its disk has failed; Close then returns the reason. The log takes only the
// dispatcher's commands, and the node closes it.
func (n *Node) Store() *raftstore.Store { return n.inner.Store() }

// Close hands leadership over and stops the node. Drivers and executors keep running. It waits for
// current requests until ctx ends, but at most 10 seconds. It may be called more than once.
func (n *Node) Close(ctx context.Context) error {
	err := n.inner.Close(ctx)
	return errors.Join(n.inner.Err(), err)
}

// Crash stops the node as SIGKILL would: nothing is handed over, finished or flushed. It is for
// tests.
func (n *Node) Crash() { n.inner.Crash() }
