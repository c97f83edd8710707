// Package raftstore replicates a deterministic state machine over a few nodes. Whatever one
// node has acknowledged survives the loss of any minority of them.
//
// # Overview
//
// [Replicate] is the simplest way to use it: it replicates a Go value, which commands of your own type
// change. It stores both as JSON, waits for leaders, and executes each command exactly once. It
// reports whatever JSON would lose. [Timed] gives commands the time, and [Convert] and [Dropped] let
// your types change. Services can also use [Timers], [Replicated.DoWithKey], [Replicated.DoAll],
// [Replicated.Watch] and [InitWith].
//
// For everything else, you write a [Machine]: Apply changes your state by one log entry,
// Snapshot captures the state, and Restore replaces it. [Open] starts one node of the
// cluster. Then, on any node:
//
//   - [Store.Propose] appends a command to the log. When a majority of the nodes has it on
//     disk, it returns the result of Apply. A follower forwards the command to the leader.
//   - [Store.Linearize] waits until the local machine has applied everything that was
//     acknowledged before the call. After that, read your own state.
//   - [Store.RunWhileLeader] runs work that only one node may do, and cancels it when this
//     node loses leadership.
//   - [Store.Join], [Store.Remove], [Store.Transfer], [Store.Status], [Store.Verify], [Store.SaveSnapshot]
//     and [Store.RestoreSnapshot] are for operators. [Inspect], [ExportSnapshot] and
//     [RecoverPeers] work on a stopped node.
//
// The consensus algorithm is that of hashicorp/raft. None of its types are exported.
//
// # Errors
//
// [ErrNotLeader], [ErrNoLeader], [ErrTooLarge] and [ErrClosed] without [ErrOutcomeUnknown]
// mean that the command was not executed and never will be. [ErrOutcomeUnknown] means that
// it may have been executed, or still may be. To retry safely, give every command a request
// id, ignore duplicates in Apply, and call Propose through [Retry].
//
// # Failover
//
// [Store.Close] hands leadership over before it stops the node. If the leader's process is
// killed, the followers notice at once, because its connections break and its port refuses
// new ones, and they elect a new leader without waiting for a timeout. If the leader stops
// responding, the timeouts of the [Profile] apply. internal/liveness/DESIGN.md explains why this is safe.
//
// # Tests
//
// Package storetest runs a cluster of your machine inside a test and injects faults.
package raftstore
