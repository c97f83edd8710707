// Package simulation has only tests. They run raftstore.Replicate under the faults of internal/test/sim, and check all
// that its clients see against one history.
package simulation
