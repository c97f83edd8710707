package servers

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// abortOnCrash makes a panic, a fatal runtime error or SIGQUIT end the process with SIGABRT. Go's default is exit
// code 2, which a supervisor would take for a configuration mistake that a restart cannot fix. Process 1 of a
// container is immune to its own SIGABRT, and still exits with 2.
//
// A core dump would contain keys and secrets and delay the restart, so it takes GOTRACEBACK=crash to get one.
func abortOnCrash() {
	debug.SetTraceback("crash")
	if os.Getenv("GOTRACEBACK") != "crash" {
		disableCoreDumps()
	}
}

// leastGarbage is how much garbage a node may always accumulate, in bytes. With
// it, a node with 5,000 drivers, whose state is about this large, stays below 60
// MiB.
const leastGarbage = 14 << 20

// enoughGarbage is how much garbage makes collections rare enough, in bytes. A node
// accumulates more only if its live heap is larger than this.
const enoughGarbage = 128 << 20

// gcPercent returns the GOGC value for a live heap of this size, in bytes. Under
// load, a small heap would otherwise be collected many times a second. For a
// larger heap, time matters more than memory, so GOGC approaches 200. For the
// largest, it falls back to 100.
func gcPercent(live uint64) int {
	live = max(live, 1<<20)
	garbage := max(leastGarbage, 2*live-min(2*live, leastGarbage))
	return int(100 * min(garbage, max(enoughGarbage, live)) / live)
}

// tuneGC adjusts GOGC after each collection, unless the user has set it.
func tuneGC() {
	if os.Getenv("GOGC") != "" {
		return
	}
	set := 0
	var collected func(*[16]byte)
	collected = func(last *[16]byte) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		if want := gcPercent(live[0].Value.Uint64()); want < set*9/10 || want > set*11/10 {
			set = want
			debug.SetGCPercent(want)
		}
		runtime.SetFinalizer(last, collected) // rearm: the next collection finalizes it again
	}
	collected(new([16]byte))
}
