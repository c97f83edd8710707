// Package storage keeps a node's data directory: its log, term and vote, and snapshots. DESIGN.md describes the
// layers of the log, and what happens when a disk fails.
package storage
