// Package fsm contains the lifecycles of drivers, executors and frameworks, and the replicated
// state that follows them. Programs declare lifecycles of their own in the same way.
//
// A driver goes QUEUED → LAUNCHING → RUNNING → one of FINISHED, FAILED, KILLED, LOST and ERROR.
// The lifecycles are tables for looplab/fsm; docs/lifecycles.md is generated from them. An event
// that is not valid in the current state is refused with a result. It never causes a panic.
//
// # Your own lifecycle
//
// [Declare] and [MustDeclare] build a [Table] from transitions between states of your own type,
// such as strings or integers. They reject ambiguous transitions and unreachable states. Keep the
// table in a package-level variable and the state in each record. [Table.Next] is deterministic,
// so the apply function of a replicated machine can call it. [Table.Mermaid] draws the diagram.
//
// The table is part of your program, not of the log. If a later version answers the same event in
// the same state differently, old entries replay differently, so add a new event instead.
//
// # Commands
//
// Only Apply changes the state. It executes one numbered command and uses no clock, randomness,
// I/O or goroutines: times and ids are part of the command. So the same log produces the same
// bytes on every node. Client requests carry a request id, and a repeated request returns the
// first outcome.
//
// # Reading
//
// View returns the state at one index in O(1), because the trees behind it are copy-on-write.
// Snapshots are written from a View while Apply continues. Feed lists the changes, numbered the
// same way on every node.
//
// # Scope
//
// This package does not talk to Mesos, does not decide what to launch, and does not interpret
// submissions: the specification of a driver is opaque bytes. Package dispatcher decides, and
// package raftstore replicates.
package fsm
