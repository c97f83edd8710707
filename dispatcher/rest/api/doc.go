// Package api defines the JSON messages between the REST server and its clients:
// Spark's submission protocol, and the rest of the API under /v1. It contains only
// data and imports no other package of this module, so that clients don't depend on
// the server.
//
// Times are RFC 3339 in UTC with milliseconds.
//
// Removing a field that the last release documents is a breaking change; CONTRIBUTING.md says how to record one.
package api
