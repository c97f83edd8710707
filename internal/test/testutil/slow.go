package testutil

import "testing"

// This file marks the tests that `make test` leaves out, so that it stays short.
// `make test SLOW=1`, CI and a plain `go test` run them.

// Slow skips a test under -short. Call it first in a test that needs more than a few seconds, or that runs a cluster
// for minutes of virtual time.
func Slow(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("run by `make test SLOW=1`")
	}
}

// Sample returns quick under -short, and otherwise all. It is for the size of a sweep, or the number of a simulation's seeds.
func Sample[T any](quick, all T) T {
	if testing.Short() {
		return quick
	}
	return all
}
