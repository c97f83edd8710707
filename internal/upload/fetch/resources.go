package fetch

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file generates the shell commands that put a task's resources (see File.Resource) on the JVM's class path. The
// sandbox has other files besides the resources, so the class path gets a directory of links instead. That directory is
// outside the sandbox, because a job that searches for its files would otherwise find each of them twice. Its layout is:
//
//	TMP/.spark-resources-AGENT.RANDOM/   AGENT is a checksum of the agent's work directory
//	    sandbox                          a link to the sandbox
//	    files/NAME                       a link to ../sandbox/NAME; "files" is on the class path
//	    locked                           present if the task has locked the directory with flock

// linksVariable is the shell variable that holds the path of the "files" directory.
const linksVariable = "ha_dispatcher_links"

// makeLinks creates the directory for the sandbox $s, links its arguments into "files", and prints that path. It tries
// the temporary directories in turn, and uses the sandbox itself only if none of them has space. A container with a
// read-only image still has /dev/shm. The directory has the mode of a sandbox, because it reveals the names of the files.
const makeLinks = `n=.spark-resources-$(echo "${s%/slaves/*}" | cksum | tr ' ' -); ` +
	`for t in /var/tmp /tmp /dev/shm "$s"; do ` + deleteUnused + `d=$(mktemp -d "$t/$n.XXXXXX") || continue; ` +
	`chmod 750 "$d" && ln -s "$s" "$d/sandbox" && mkdir -m 755 "$d/files" && ln -s "$@" "$d/files" && echo "$d/files" && exit; ` +
	`rm -rf "$d"; done 2>/dev/null; echo "Cannot put the uploaded files on the class path" >&2; exit 1`

// deleteUnused deletes the directories in $t whose sandboxes are gone, because a task that is killed cannot clean up
// after itself. From inside a container, a sandbox may only seem to be gone. So a directory must also either have the
// name $n, which means that it belongs to the same agent, or have been locked by a task that has ended.
const deleteUnused = `for o in "$t"/.spark-resources-*; do [ -O "$o" ] && [ -L "$o/sandbox" ] && ! [ -e "$o/sandbox" ] && ` +
	`{ [ "${o%.*}" = "$t/$n" ] || { [ -e "$o/locked" ] && flock -sn "$o" true; }; } && rm -rf "$o"; done; `

// lockLinks locks the directory through file descriptor 7 until the task ends, if the agent has flock. The lock also
// keeps systemd-tmpfiles from deleting the links of a job that runs for weeks.
const lockLinks = `{ command exec 7<"$` + linksVariable + `/.." && flock -n 7 && touch "$` + linksVariable + `/../locked"; } 2>/dev/null; `

// Prepare returns the shell commands that put the resources at the end of Spark's class path, and delete what remains
// of the bundle. sandbox is a shell word for an absolute path, and bundled and single are the results of Files.Split.
func Prepare(sandbox string, bundled, single Files) string {
	var command string
	if slices.ContainsFunc(slices.Concat(bundled, single), func(f File) bool { return f.Resource }) {
		command = linksVariable + "=$(s=" + sandbox + "; " + linkTargets(bundled, single) + makeLinks + ") && " +
			`export SPARK_DIST_CLASSPATH="${SPARK_DIST_CLASSPATH:+$SPARK_DIST_CLASSPATH:}$` + linksVariable + `" && ` + lockLinks
	}
	if len(bundled) > 0 {
		command += "rm -rf " + sandbox + "/" + bundleName + " " + sandbox + "/" + bundledLinks + " 2>/dev/null; "
	}
	return command
}

// linkTargets returns the shell commands that set the positional parameters to the targets of the links, for makeLinks.
// The names of bundled resources are read from bundledLinks, so that they take no space in the task's command.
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

// LinkResources returns the shell command that links the resources into the working directory, unless that is the
// sandbox. It must run after the commands of Prepare, and replaces no existing file.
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
