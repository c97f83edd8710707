// Package network owns a node's only port. Every connection starts with mutual TLS, if configured, and a preamble
// that names the caller and the purpose: raft, calls between nodes, or liveness.
package network
