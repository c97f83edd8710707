// Package containers tests the container images of the dispatcher and of the ledger example in a real Docker.
//
// The engine is unpacked from Debian's packages, because installing them would start a daemon for the whole machine.
// Each test has a daemon of its own, which testdata/with-docker.sh confines. The tests need root and cgroups v1.
package containers
