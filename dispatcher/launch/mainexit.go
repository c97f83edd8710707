package launch

import (
	"path"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// runAndExit is the plug-in's class that calls a job's main method, and then ends the JVM.
const runAndExit = "io.github.hadispatcher.spark.RunAndExit"

// entryPoint returns the class that spark-submit starts, if any, and the shell words that precede the job's arguments.
func (b *builder) entryPoint(f sparkForm) (class string, args []string) {
	switch {
	case !b.exitsWithMain() || !b.hasOwnPlugin() || b.hasSparksMain():
		return b.d.MainClass, nil
	case b.d.MainClass == "":
		return runAndExit, []string{b.primaryResource(f)}
	}
	return runAndExit, []string{mesosutil.ShellWord(b.d.MainClass)}
}

func (b *builder) exitsWithMain() bool {
	value, set := b.submitted.Lookup(sparkconf.ExitOnMainExit.Name)
	if !set {
		value = b.conf.DriverDefaults[sparkconf.ExitOnMainExit.Name]
	}
	return strings.EqualFold(strings.TrimSpace(value), "true")
}

// hasOwnPlugin reports whether the driver is sure to download this node's plug-in. An older one lacks runAndExit, and so does
// the one that a command contains.
func (b *builder) hasOwnPlugin() bool {
	if !b.conf.UsesPlugin(b.d) || b.conf.PluginURI != "" {
		return false
	}
	return len(b.p.PluginHashes) == 1 && (b.bootstraps() || !b.writesPlugin())
}

// hasSparksMain reports whether the job is a script, or one of the tools that spark-submit recognizes by their class.
func (b *builder) hasSparksMain() bool {
	switch path.Ext(mesosutil.URIFileName(b.d.AppResource)) {
	case ".py", ".R", ".r":
		return true
	}
	return strings.HasPrefix(b.d.MainClass, "org.apache.spark.sql.") || strings.HasPrefix(b.d.MainClass, "org.apache.spark.repl.")
}
