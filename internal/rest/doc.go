// Package rest is the HTTP server of a dispatcher node. It serves Spark's submission protocol and
// a JSON API.
//
// # Two protocols on one port
//
// /v1/submissions is the protocol of Spark's dispatcher, for spark-submit of any version, down to
// the spacing of the responses and HTTP status 468. Where Spark responds with an HTML page, a
// stack trace or not at all, this server returns an ErrorResponse that names the wrong field or
// property; testdata/differences.txt lists these cases.
//
// The other paths under /v1 add what Spark's protocol lacks, such as lists with filters, all attempts
// of a driver, and event streams that a reader can resume at another node. docs/openapi.yaml
// describes everything and is tested against the handlers.
//
// # Any node
//
// A Server keeps no state about drivers. It checks each request and passes it to a Dispatcher, which
// forwards commands to the leader. So clients can use any node.
//
// # Applications
//
// With Config.Applications, /v1/apps serves applications in client mode: their drivers request
// executors and follow a stream of events.
//
// # Outcomes
//
// A successful response means that the submission is in the log of a majority. An error says
// what happened: "outcome":"not_executed" means that nothing was changed. With
// "outcome":"unknown" the request may have been executed, and is only safe to repeat with the
// same Idempotency-Key. Reads are linearizable, unless the client asks for ?consistency=stale.
//
// # Security
//
// Anyone who can submit can run commands on the cluster. So Config.Validate refuses to listen
// beyond loopback without a token file, a client CA or explicit permission. Bodies, headers,
// nesting, connections, concurrent requests and the time per request are all limited. The server
// hides the jobs of private queues itself, so a Dispatcher returns the whole state.
//
// # Source files
//
// Each file named route_*.go has the handlers of one subject, and the other files have what they
// share. A request enters in server.go, is matched to a route in router.go, and is authenticated in
// auth.go. Its handler is a method of the type in exchange.go. If it fails, errors.go chooses the
// status and the outcome. private.go hides the jobs of private queues, sse.go sends server-sent events,
// and log_rotation.go reads a task's output across log rotations.
package rest
