//go:build !portable

package shuffle

// checkSystem returns nil, because the service supports Linux. system_other.go has the version for other systems.
func checkSystem() error { return nil }
