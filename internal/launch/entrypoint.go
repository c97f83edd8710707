package launch

import (
	"path"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file chooses the class that spark-submit starts: the job's main class, or the plug-in's wrapper around it.

// The plug-in's classes that call a job's main method, and end the JVM whatever threads are left.
const (
	runAndExit   = "io.github.hadispatcher.spark.RunAndExit"   // when main returns or throws
	exitIfThrown = "io.github.hadispatcher.spark.ExitIfThrown" // only when it throws
)

// entryPoint returns the class that spark-submit starts, if any, and the shell words that precede the job's arguments.
// If possible, that is one of the plug-in's classes, with the job's main class as its first argument, or with the jar if
// the submission names no class.
func (b *builder) entryPoint(f sparkForm) (class string, args []string) {
	class = exitIfThrown
	if b.exitsWithMain() {
		class = runAndExit
	}
	mayLack := class == exitIfThrown && !b.placement.ExitIfThrown
	switch {
	case mayLack || !b.getsWholePlugin() || b.sparkSubmitHandlesMain():
		return b.desc.MainClass, nil
	case b.desc.MainClass == "":
		return class, []string{b.primaryResource(f)}
	}
	return class, []string{mesosutil.ShellWord(b.desc.MainClass)}
}

// exitsWithMain reports whether the submission, or else the driver defaults, ask for the JVM to exit when main returns.
func (b *builder) exitsWithMain() bool {
	value, set := b.submitted.Lookup(sparkconf.ExitOnMainExit.Name)
	if !set {
		value = b.conf.DriverDefaults[sparkconf.ExitOnMainExit.Name]
	}
	return strings.EqualFold(strings.TrimSpace(value), "true")
}

// getsWholePlugin reports whether the driver downloads the plug-in from a node. The one that a command contains lacks
// the main classes, and so may one from PluginURI.
func (b *builder) getsWholePlugin() bool {
	if !b.conf.UsesPlugin(b.desc) || b.conf.PluginURI != "" {
		return false
	}
	return len(b.placement.PluginHashes) > 0 && (b.bootstraps() || !b.commandProvidesPlugin())
}

// sparkSubmitHandlesMain reports whether spark-submit must choose or see the main class itself: the job is a script, or one of
// the tools that spark-submit recognizes by their class.
func (b *builder) sparkSubmitHandlesMain() bool {
	switch path.Ext(mesosutil.URIFileName(b.desc.AppResource)) {
	case ".py", ".R", ".r":
		return true
	}
	return strings.HasPrefix(b.desc.MainClass, "org.apache.spark.sql.") || strings.HasPrefix(b.desc.MainClass, "org.apache.spark.repl.")
}
