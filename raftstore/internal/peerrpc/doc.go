// Package peerrpc carries calls between nodes, with cancellation and typed errors, over one net/rpc connection per
// pair. The methods themselves are in package raftstore. net/http would provide cancellation for free, but it is
// slower with many concurrent clients, and earlier releases use net/rpc.
package peerrpc
