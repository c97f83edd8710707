// Package errs defines the errors that raftstore and its internal packages share. They cannot be in raftstore itself,
// which imports those packages.
package errs
