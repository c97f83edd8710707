// Package containers has the tests that need a real Docker: of the container images of the dispatcher and of the ledger
// example, and of jobs that the agents of a real Mesos run in images.
//
// Each test has a daemon of its own, which testdata/with-docker.sh confines. The tests need root and cgroups v1.
package containers
