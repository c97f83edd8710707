// Package sparkwire reads and writes the messages of Spark's REST submission protocol, as Spark's own server does.
//
// [DecodeCreate] reads a submission, and [CreateRequest.Validate] checks it. A [Response] is formatted like those of
// Spark, and [StatusText] formats the task status that a response about a driver contains.
//
// The package does no I/O. Package rest serves the protocol, and its tests compare whole exchanges with recordings
// of Spark's dispatcher.
package sparkwire
