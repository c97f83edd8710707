package servers

import (
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
)

// This file has the process-wide settings of long-running servers: how they log, how they crash, and how often they
// collect garbage.

// checkLogFormat checks the value of --log-format.
func checkLogFormat(format string) error {
	if format != "text" && format != "json" {
		return mistake("log-format", "--log-format %s: must be text or json", format)
	}
	return nil
}

// openLog returns the log of the server that c runs, which the caller must flush. A direct write to standard error
// could block forever. So the log also gets the command's error, and what dependencies print with package log.
func openLog(c *cobra.Command, verbose bool, format string) *logging.Handler {
	level := slog.LevelInfo
	if verbose {
		level = slog.LevelDebug
	}
	log := logging.NewHandler(c.ErrOrStderr(), level, format == "json")
	c.Root().SetErr(log)
	slog.SetDefault(slog.New(log))
	return log
}

// abortOnCrash makes a panic, a fatal runtime error or SIGQUIT end the process with SIGABRT. Go's default is exit
// code 2, which a supervisor would take for a configuration mistake that a restart cannot fix. Process 1 of a
// container is immune to its own SIGABRT, and still exits with 2.
//
// A core dump would contain keys and secrets, and would delay the restart. So dumps are disabled unless the user has
// set GOTRACEBACK=crash.
func abortOnCrash() {
	debug.SetTraceback("crash")
	if os.Getenv("GOTRACEBACK") != "crash" {
		disableCoreDumps()
	}
}

// minGarbage is how much garbage a node may always accumulate between collections, in bytes. With this value, a node
// with 5,000 drivers, whose state is about as large, stays below 60 MiB.
const minGarbage = 14 << 20

// maxGarbage is how much garbage makes collections rare enough, in bytes. A node accumulates more only if its live heap
// is larger than this.
const maxGarbage = 128 << 20

// gcPercent returns the GOGC value for a live heap of the given size in bytes.
//
// A small heap may grow by minGarbage, because under load it would otherwise be collected many times a second. For a
// larger heap, CPU time matters more than memory, so GOGC approaches 200. Once that would exceed maxGarbage, GOGC
// declines to Go's default of 100.
func gcPercent(live uint64) int {
	live = max(live, 1<<20)                          // live is 0 before the first collection
	proportional := 2*live - min(2*live, minGarbage) // the min prevents an underflow
	ceiling := max(maxGarbage, live)
	garbage := min(max(proportional, minGarbage), ceiling)
	return int(100 * garbage / live)
}

// tuneGC adjusts GOGC to the live heap after each collection, unless the user has set the variable. To run after each
// collection, it uses the finalizer of an unreachable sentinel, which rearms itself. The sentinel has 16 bytes, because
// the runtime may batch smaller objects, whose finalizers then need not run.
func tuneGC() {
	if os.Getenv("GOGC") != "" {
		return
	}
	currentPercent := 0
	var afterGC func(*[16]byte)
	afterGC = func(sentinel *[16]byte) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		// Ignore changes of up to 10%, because SetGCPercent stops the world.
		if wantPercent := gcPercent(live[0].Value.Uint64()); wantPercent < currentPercent*9/10 || wantPercent > currentPercent*11/10 {
			currentPercent = wantPercent
			debug.SetGCPercent(wantPercent)
		}
		runtime.SetFinalizer(sentinel, afterGC) // rearm: the next collection finalizes it again
	}
	afterGC(new([16]byte))
}
