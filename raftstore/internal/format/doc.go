// Package format defines the bytes that nodes store and exchange: log entries with their checksums, the cluster's
// metadata, and snapshots. Other releases read and write the same bytes, so existing encodings must never change.
package format
