// Package node assembles a dispatcher node from its parts: the replicated log, the dispatcher's service and leader, the
// host of client-mode applications, the REST server and the web UI. The ha-dispatcher command runs one node per
// process, and tests run several.
//
// [Start] opens the ports first, so that a port in use is reported immediately, then the log, then everything that
// depends on the log. [Node.Close] does the reverse. It transfers leadership while the node is still serving, and
// forwards new requests to the next leader. Then the servers finish their in-flight requests, and the log closes last.
//
// The subpackages don't depend on [Node]: agents lists the Mesos agents, deadlock finds applications that block each
// other, metrics has the registry and the collectors, tlsfiles loads certificates, and logging has the log handler.
package node
