// Package format defines the bytes that nodes store and exchange: log entries with their checksums, the cluster's
// metadata, and snapshots.
package format
