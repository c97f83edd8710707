// Package backup saves a node's backups to a directory at an interval, and deletes the old ones.
//
// The directory is the only record: the names of its files say which backups are this node's, in which order they
// were saved, and when the next one is due. A restart therefore doesn't affect the schedule, and several nodes and
// clusters can share a directory.
//
// A [Saver] does the work, and gets the backups from a [Source]. [Replica] is the Source for a raftstore.Store.
package backup
