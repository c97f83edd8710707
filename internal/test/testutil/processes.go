package testutil

// This file lets tests look at processes, on Linux and on macOS.

// Process is a running process. Fields that the system does not expose are empty.
type Process struct {
	PID     int
	Command string // the arguments, separated by blanks
	Env     string // the variables, separated by blanks
	Dir     string // the working directory
}

// IsAlive reports whether a process exists and is not a zombie.
func IsAlive(pid int) bool {
	s := state(pid)
	return s != 0 && s != 'Z'
}

// IsStopped reports whether a signal has stopped a process.
func IsStopped(pid int) bool { return state(pid) == 'T' }
