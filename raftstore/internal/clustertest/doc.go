// Package clustertest tests raftstore through its exported API, on clusters that run within one process. Each test file
// has one subject.
//
// The non-test files hold state machines and helpers, which the tests in package raftstore use too. A cluster test
// belongs in that package only if it needs one of the probes in its export_test.go.
package clustertest
