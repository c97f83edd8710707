//go:build !portable

package shuffle

func checkSystem() error { return nil }
