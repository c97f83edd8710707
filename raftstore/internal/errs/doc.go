// Package errs defines the errors that raftstore and its internal packages share.
package errs
