// Package devcluster runs a complete dispatcher cluster as processes on loopback: a small Mesos and some nodes.
// `ha-dispatcher dev`, the demo and the tests that kill real processes use it.
//
// Each server is a [Process], which the fixtures of the real tests use too. It leads its own process group and exits with
// the process that started it, even if that is killed. The package never imports testing.
package devcluster
