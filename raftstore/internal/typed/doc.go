// Package typed is the state machine behind raftstore.Replicate: a Go value and its commands, stored as JSON and
// executed exactly once. DESIGN.md explains how.
package typed
