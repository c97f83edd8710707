package servers

import (
	"os"
	"syscall"
)

// disableCoreDumps keeps the memory of the process out of core dumps. It avoids PR_SET_DUMPABLE, which would also
// give /proc/PID to root, and so hide the process from its own user's tools.
func disableCoreDumps() {
	// If core_pattern is a pipe, Linux ignores every limit except 1, which disables the dump. One byte is also too
	// small for a dump to a file.
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{Cur: 1, Max: 1})
	// Setrlimit fails if the hard limit is 0. A dump is then still piped, so the filter leaves the memory out of it.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0o600)
}
