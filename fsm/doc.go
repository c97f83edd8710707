// Package fsm contains the lifecycles of drivers, executors and frameworks, and the replicated state that follows them.
// Use it to read what a dispatcher or a backend has recorded: [State.View] returns the records at one moment, and a
// [Feed] lists their changes. To give a backend a state, create one with [New], and replicate it with package
// fsm/replica. For lifecycles of your own, use package [lifecycle].
//
// # Lifecycles
//
// [Lifecycles] returns the three transition tables, which docs/reference/lifecycles.md shows as diagrams:
//
//   - "driver": a [Driver] goes QUEUED → LAUNCHING → RUNNING → one of FINISHED, FAILED, KILLED, LOST and ERROR.
//   - "executor": an [Executor] is one Mesos task of an application, from its launch to its end.
//   - "framework": the registration of the dispatcher, or of an application, with Mesos.
//
// An event that is not valid in the current state is refused with a result. It never causes a panic.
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
// This package does not talk to Mesos, does not decide what to launch, and does not interpret submissions: the
// specification of a driver is opaque bytes. The dispatcher and the backends decide, and package raftstore replicates.
package fsm
