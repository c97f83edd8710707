//go:build race

package node_test

// raceAllocations is what the race detector may add to a submission. The number varies, because sync.Pool then drops items at random.
const raceAllocations = 20
