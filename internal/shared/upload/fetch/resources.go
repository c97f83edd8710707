package fetch

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// The sandbox has other files besides the resources, so the class path gets a directory of links instead. That directory is
// outside the sandbox, because a job that searches for its files would otherwise find each of them twice.

// linksVariable is the shell variable with the path of that directory.
const linksVariable = "ha_dispatcher_links"

// makeLinks creates the directory for the sandbox $s, links its arguments there, and prints its path. It uses the sandbox only if
// nothing else is writable.
//
// A task that is killed cannot clean up, so each task deletes the directories whose sandboxes are gone. Their names have a checksum
// of the agent's work directory, because a task in a container cannot see the sandboxes of others.
const makeLinks = `n=.spark-resources-$(echo "${s%/slaves/*}" | cksum | tr ' ' -); ` +
	`for t in /var/tmp /tmp "$s"; do d=$(mktemp -d "$t/$n.XXXXXX" 2>/dev/null) && break; done; ` +
	`for o in "$t/$n".*; do [ -O "$o" ] && [ -L "$o/sandbox" ] && ! [ -e "$o/sandbox" ] && rm -rf "$o"; done 2>/dev/null; ` +
	`chmod 755 "$d" && ln -s "$s" "$d/sandbox" && mkdir "$d/files" && ln -s "$@" "$d/files" && echo "$d/files"`

// Prepare returns the shell commands that put the resources at the end of Spark's class path, and delete what remains of the
// bundle. sandbox is a shell word for an absolute path.
func Prepare(sandbox string, bundled, single Files) string {
	var command string
	if slices.ContainsFunc(slices.Concat(bundled, single), func(f File) bool { return f.Resource }) {
		command = linksVariable + "=$(s=" + sandbox + "; " + linkTargets(bundled, single) + makeLinks + ") && " +
			`export SPARK_DIST_CLASSPATH="${SPARK_DIST_CLASSPATH:+$SPARK_DIST_CLASSPATH:}$` + linksVariable + `"; `
	}
	if len(bundled) > 0 {
		command += "rm -rf " + sandbox + "/" + bundleName + " " + sandbox + "/" + bundledLinks + " 2>/dev/null; "
	}
	return command
}

// linkTargets returns the shell commands that set the arguments of makeLinks.
func linkTargets(bundled, single Files) string {
	command := "set --"
	for _, f := range single {
		if f.Resource {
			command += " " + mesosutil.ShellWord("../sandbox/"+f.Name)
		}
	}
	command += "; "
	if len(bundled) > 0 {
		command += forEachLink(`"$s"/`+bundledLinks, `set -- "$@" ../sandbox/`+linkName)
	}
	return command
}

// LinkResources returns the shell command that makes the resources appear in a working directory other than the sandbox.
// It must follow Prepare, and replaces nothing.
func LinkResources(sandbox string) string {
	const dir = `"$` + linksVariable + `"`
	return "[ . -ef " + sandbox + " ] || [ -z " + dir + " ] || " + forEachLink(dir, "ln -s "+sandbox+"/"+linkName+" . 2>/dev/null")
}

// linkName is the shell word for the name of the current link in forEachLink.
const linkName = `"${ha_dispatcher_file##*/}"`

// forEachLink returns a shell loop that runs a command for the links in a directory, including hidden ones.
func forEachLink(dir, command string) string {
	return "for ha_dispatcher_file in " + dir + "/* " + dir + `/.*; do [ ! -L "$ha_dispatcher_file" ] || ` + command + "; done; "
}
