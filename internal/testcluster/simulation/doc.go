// Package simulation runs whole dispatcher nodes in the simulator of internal/test/sim, with drivers, applications, a
// schedule and a guarantee, on a Mesos that fails too. It has only tests.
package simulation
