// Package raftstore replicates a deterministic state machine over a few nodes. Whatever one
// node has acknowledged survives the loss of any minority of them.
//
// # Start here
//
// Most programs need only these ten names:
//
//   - [Replicate] starts a node. Its state is a Go value, which a function of yours changes, one command at a time.
//   - [Config] names the node, its directory and its peers.
//   - [Replicated.Do] executes a command exactly once, on any node.
//   - [Replicated.Read] reads the latest state.
//   - [Register] gives each kind of command its own function and types.
//   - [Replicated.DoWithKey] lets your own clients repeat a request safely.
//   - [Timed] gives a command the time.
//   - [Timers] execute a command later.
//   - [Convert] reads what earlier releases of your program have stored.
//   - [CommandError] is an error from your function, as opposed to one from the cluster.
//
// Replicate stores states, commands and results as JSON, and reports whatever JSON would lose. Package operator
// adds flags, HTTP routes and a command line for production. Package storetest runs a cluster inside a test, and
// injects faults. The manual is docs/library/guide.md in the repository.
//
// # When you need more
//
// [Replicated.DoAll] sends many commands, [Replicated.Watch] follows them, and [Replicated.Wait] waits for a state.
// [SetupWith] prepares a state, [Dated] gives a command the wall-clock time, and [Dropped] retires a field.
//
// # Your own machine
//
// For another encoding than JSON, write a [Machine]: Apply changes your state by one log entry,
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
//   - [Store.Sidecar] shares the node's port, keys and archives with data that is too large for the log.
//
// The consensus algorithm is that of hashicorp/raft. None of its types are exported.
//
// # Errors
//
// [ErrNotLeader], [ErrNoLeader], [ErrTooLarge] and [ErrClosed] without [ErrOutcomeUnknown]
// mean that the command was not executed and never will be. [ErrOutcomeUnknown] means that
// it may have been executed, or still may be. To retry Propose safely, give every command a request
// id, ignore duplicates in Apply, and call Propose through [Retry].
//
// # Failover
//
// [Store.Close] hands leadership over before it stops the node. If the leader's process is
// killed, the followers notice at once, because its connections break and its port refuses
// new ones, and they elect a new leader without waiting for a timeout. If the leader stops
// responding, the timeouts of the [Profile] apply.
package raftstore
