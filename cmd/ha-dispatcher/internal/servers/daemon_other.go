//go:build !linux

package servers

import "syscall"

// disableCoreDumps keeps the process from dumping core, by setting the size limit of dumps to 0.
func disableCoreDumps() {
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) // cannot fail for lack of privilege, because it lowers the limit
}
