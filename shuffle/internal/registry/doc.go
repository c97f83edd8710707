// Package registry stores, across crashes, which executors keep files on this
// host and which drivers send heartbeats. It decides when an application is
// gone.
//
// Executors register their directories. If the application's driver has
// registered too (Mesos), it must send heartbeats; [Registry.Expired] lists the
// applications that have been silent for longer than their timeout.
// [Registry.Remove] forgets an application and, in the same transaction,
// schedules its directories for deletion, so a crash between the two neither
// leaks the files nor deletes them twice. No two applications can register the
// same directory. One that contains a registered directory, or lies inside one,
// must not be deleted; see [Registry.Claimed].
//
// After a restart, heartbeats may never resume, because Spark's Mesos client
// does not notice that its connection has broken. So an application restored
// from disk is not subject to its own timeout until its next heartbeat.
// Instead, the orphan timeout applies, counted from its last activity and added up
// across restarts, without the time in which the registry was closed. If
// configured, it also applies to applications whose driver never registered.
//
// Everything is kept in memory. The database (bbolt, one file) is updated on
// each change and read only by Open. While it cannot be written, changes
// are refused, except as [Config.DeferFailedWrites] allows.
package registry
