// Package peerrpc carries calls between nodes, over one net/rpc connection from each caller to each callee. It adds
// cancellation, deadlines and typed errors, and detects links that lose large messages.
//
// The methods themselves are in package raftstore. They all take a [Request] and return a [Reply]. net/http would provide
// cancellation for free, but it is slower with many concurrent clients, and release 0.9.0 uses net/rpc.
package peerrpc
