// Package shuffle is an external shuffle service for Apache Spark: one process
// per host that serves the shuffle files of executors that have ended, so that
// dynamic allocation can stop executors without losing their work. It speaks
// the protocol of Spark's own service on Mesos, for clients from Spark 2.2 on.
// It needs Linux.
//
// A [Service] listens ([New]), serves ([Service.Serve]) and stores registrations in a small database, so a restart during
// a job costs its clients only a retry.
//
// Each connection has one goroutine, which handles one request at a time and reads nothing while a response cannot be
// written. Small blocks are combined into one write; large ones are sent with sendfile(2). A stream of blocks belongs to
// the connection that opened it. Limits per connection, a budget for all connections and deadlines bound what clients can
// make the service hold.
package shuffle
