// Package raftnode wraps one node's instance of hashicorp/raft with what all other parts need: the members, the
// leader, waiting for raft with a context, and the node's lifetime.
package raftnode
