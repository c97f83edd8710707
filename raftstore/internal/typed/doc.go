// Package typed is the state machine behind raftstore.Replicate. It holds a program's state as a Go value, stores the
// state and its commands as JSON, and executes each command exactly once, however often the command is retried.
//
// A command passes through these files:
//
//	propose.go   the proposing node encodes it, and the leader validates and stamps it
//	apply.go     every node decodes the committed entry, and locks the state
//	session.go   a retry gets the cached response of its client session
//	keys.go      a repeated idempotency key gets the cached response of its first use
//	execute.go   the program's apply function runs
//	response.go  the outcome travels back to the proposing node
//
// program_check.go and program_conversions.go check a program before its node opens. status.go, metrics.go and usage.go are for
// operators.
//
// DESIGN.md explains the rules, and FORMAT.md describes the two data formats. In format 1, a type hash identifies the
// Go types that wrote a value. In format 2, the ID of a schema (see package schema) takes its place, so the fields and
// parameters that are called TypeHash or typeHash hold either. The behavior of the files format1*.go is frozen.
// The stored JSON keeps older terms: "shape" for type hash, "answer" for response, and "writer" for client session.
package typed
