// Package node assembles a dispatcher node from its parts: the replicated log, the dispatcher's service and leader, the
// host of client-mode applications, the REST server and the web UI. The ha-dispatcher command runs one node per
// process, other programs embed one through dispatcher/node, and tests run several.
//
// [Start] opens the ports first, so that a port in use is reported immediately, then the log, then everything that
// depends on the log. [Node.Close] does the reverse. It transfers leadership while the node is still serving, and
// forwards new requests to the next leader. Then the servers finish their in-flight requests, and the log closes last.
//
// Most files connect one part to the node. These have logic of their own:
//
//   - deadlock*.go find applications that wait for the room that they hold from each other.
//   - metrics_*.go have the Prometheus registry, and the collectors for what only the whole node can measure.
//   - tls_*.go load the certificates, and report when they expire.
package node
