// Package apps is the HTTP API of applications in client mode: everything under /v1/apps. Their
// drivers request executors here and follow a stream of events, or, in fine-grained mode, exchange
// offers and tasks. docs/reference/applications-api.md describes this for clients.
//
//   - routes.go lists the routes, which the server in dispatcher/rest mounts.
//   - Service handles them. The handlers for fine-grained tasks and for the output of executors are
//     available only through that server.
//   - dispatcher/rest/api has the messages.
//   - Host does what the requests ask for, see backend/host.
package apps
