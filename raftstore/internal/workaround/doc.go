// Package workaround corrects behavior of hashicorp/raft v1.7.3, by wrapping what raft is given: Log wraps its log store, Transport
// its outgoing messages, Inbox its incoming messages, and Snapshot the snapshots of its state machine.
//
// DESIGN.md lists each workaround with the behavior that it corrects and the test that fails without it.
package workaround
