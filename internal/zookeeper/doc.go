// Package zookeeper opens ZooKeeper sessions with bounded waits and a clean shutdown. A [Detector] uses them to find the
// leading Mesos master.
//
// [Dial] tries the listed servers independently, and keeps the first session that it gets. That session ends with its
// TCP connection: requests then fail with [ErrLost], watches fire, and the caller dials again. Each new session resolves
// the names and authenticates again.
//
// ZooKeeper's guide advises resuming a session instead, which preserves ephemeral nodes. Readers have none, and the
// client library resumes badly: it resolves names only once, fails if any of them is unknown, and keeps offering its
// session to a rebuilt ensemble, which hangs up on a client that has seen later transactions. The library therefore
// gets one established connection, and never another. Only this package imports it.
package zookeeper
