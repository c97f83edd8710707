//go:build !race

package node_test

const raceAllocations = 0
