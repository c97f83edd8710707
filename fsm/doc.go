// Package fsm contains the lifecycles of drivers, executors and frameworks, and the replicated
// state that follows them. For lifecycles of your own, use package [lifecycle].
//
// A driver goes QUEUED → LAUNCHING → RUNNING → one of FINISHED, FAILED, KILLED, LOST and ERROR.
// The lifecycles are transition tables; docs/reference/lifecycles.md is generated from them. An event
// that is not valid in the current state is refused with a result. It never causes a panic.
//
// # Commands
//
// Only Apply changes the state. It executes one numbered command and uses no clock, randomness,
// I/O or goroutines: times and ids are part of the command. So the same log produces the same
// bytes on every node. Client requests carry a request id, and a repeated request returns the
// first outcome.
//
// Each entry also carries the command set that all members support. Where a release changes what a
// command does, Apply goes by that set, so an entry has the same effect in every release that can read it.
//
// # Reading
//
// View returns the state at one index in O(1), because the trees behind it are copy-on-write.
// Snapshots are written from a View while Apply continues. Feed lists the changes, numbered the
// same way on every node. Records such as [Driver] and [App] are shared by the state and all its
// views, and must not be modified.
//
// # Scope
//
// This package does not talk to Mesos, does not decide what to launch, and does not interpret
// submissions: the specification of a driver is opaque bytes. Package dispatcher decides, and
// package raftstore replicates.
package fsm
