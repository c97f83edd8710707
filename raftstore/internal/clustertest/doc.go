// Package clustertest tests raftstore through its exported API, on clusters within one process. Each test file has one subject.
//
// The other files have the machines and helpers that the tests in raftstore itself use too. A cluster test belongs there only if it
// needs one of the probes in export_test.go.
package clustertest
