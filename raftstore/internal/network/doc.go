// Package network multiplexes all traffic between nodes over a node's only port.
//
// Every connection starts with mutual TLS, if that is configured, and with a preamble that names the caller and the
// connection's kind: raft, RPC, liveness, and a few others. The Mux authorizes the caller, and passes the connection to
// the handler for its kind. TLSFiles reloads the certificates while the node runs.
package network
