//go:build !linux || portable

package storage

// isUnchanged leaves the check to stat.
func (*neededFile) isUnchanged() bool { return false }
