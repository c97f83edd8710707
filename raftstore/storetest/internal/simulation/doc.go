// Package simulation has the tests of storetest.Simulate. They have a package of their own, because they are too
// slow for the race detector.
package simulation
