// Package storage manages a node's data directory: the raft log, the term and vote, the snapshots, and node.json. A [Keyring]
// encrypts the log and the snapshots.
//
// Open is the entry point for a running node, and OpenOffline for tools that work on a stopped one. log_layers.go lists
// the layers through which a log entry passes on its way to the disk. DESIGN.md describes what happens when a disk
// hangs, fails or loses power.
package storage
