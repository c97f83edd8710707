// Package simulation has the tests of storetest.Simulate. They are apart from the others, because they are too slow for the
// race detector.
package simulation
