//go:build !linux || portable

package storage

// isUnchanged has no fast path on this platform. It returns false, which makes isGone fall back on stat.
func (*neededFile) isUnchanged() bool { return false }
