package launch

import (
	_ "embed"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file generates the parts of a driver's command that check for Spark and Java, download the Spark plug-in from the
// nodes, read the agent's Spark configuration, and wait for a killed driver. It also recognizes tasks whose check or download failed.
//
// Mesos' fetcher cannot get the plug-in: it fails if any one URI fails, and neither retries nor verifies downloads.

// DownloadRetryFor is how long the bootstrap keeps trying.
const DownloadRetryFor = time.Minute

const (
	// mainClass is the class in DownloadCommand.Jar that downloads the plug-in, and jarName is the file that the jar is
	// written to.
	mainClass = "io.github.hadispatcher.spark.bootstrap.Fetch"
	jarName   = ".ha-dispatcher-bootstrap.jar"

	// exitStatus is the exit status of a task whose bootstrap failed. Neither Spark nor a shell uses it.
	exitStatus = "213"

	// BootstrapFailure is the last line that a task whose bootstrap failed writes to stderr.
	BootstrapFailure = "Spark was not started, because the agent could not download the plug-in. " +
		"Check that it finds Java and reaches the nodes, or set spark.mesos.dispatcher.pluginUri."
)

// DownloadCommand describes how a task gets the plug-in. Directory, File and SparkSubmit are shell words.
type DownloadCommand struct {
	Jar         []byte        // contains the bootstrap class
	Directory   string        // must be writable
	File        string        // where to save the plug-in
	SparkSubmit string        // used to find Java
	URLs        []string      // the plug-in's URL on each node
	Hashes      []string      // SHA-256 of each acceptable jar, in hex
	RetryFor    time.Duration // how long to keep trying the URLs
}

// Command returns a shell command that writes the bootstrap jar, and runs it to download the plug-in. If that fails,
// the command prints BootstrapFailure and exits with exitStatus.
func (d DownloadCommand) Command() string {
	jar := d.Directory + "/" + jarName
	words := []string{
		"bash -c", runJava, "bootstrap", d.SparkSubmit, "-cp", jar, mainClass,
		d.File, strconv.Itoa(int(d.RetryFor.Seconds())), mesosutil.ShellWord(strings.Join(d.Hashes, ",")),
	}
	for _, url := range d.URLs {
		words = append(words, mesosutil.ShellWord(url))
	}
	// A spark-env.sh that exits with status 0 leaves no file.
	return mesosutil.WriteFile(d.Jar, jar) + " && " + strings.Join(words, " ") + " && [ -s " + d.File + " ]" +
		" || { echo " + mesosutil.ShellWord(BootstrapFailure) + " >&2; exit " + exitStatus + "; }"
}

// DownloadMayHaveFailed reports whether a task's last status message contains the exit status of a failed bootstrap. A
// driver could exit with the same status, so only DownloadHasFailed is conclusive.
func DownloadMayHaveFailed(message string) bool {
	return strings.HasSuffix(message, "exited with status "+exitStatus)
}

// DownloadHasFailed reports whether the tail of a task's stderr shows that its bootstrap failed. Mesos' own log lines may
// follow the message. Tasks that 0.9.0 has launched leave no other evidence.
func DownloadHasFailed(stderr string) bool { return hasLine(stderr, BootstrapFailure) }

func hasLine(text, line string) bool { return strings.Contains("\n"+text, "\n"+line+"\n") }

const (
	// checkStatus is the exit status of a task whose CheckCommand has failed, after it has written one of the two lines to stderr.
	checkStatus = "214"
	noSpark     = "Spark was not started, because the agent has no spark-submit. " +
		"Install Spark there, or set spark.mesos.executor.home, spark.executor.uri or spark.mesos.executor.docker.image."
	noJava = "Spark was not started, because the agent has no Java. Install it there, or correct JAVA_HOME."
)

var failForSpark, failForJava = failCheck(noSpark), failCheck(noJava)

// failCheck returns the shell command with which CheckCommand prints a line and ends the task.
func failCheck(line string) string {
	return "{ echo " + mesosutil.ShellWord(line) + " >&2; exit " + checkStatus + "; }"
}

// CheckCommand returns a shell command that ends the task if sparkSubmit, a shell word, or its Java does not exist.
func CheckCommand(sparkSubmit string) string {
	return "{ command -v " + sparkSubmit + " >/dev/null || " + failForSpark + "; " +
		"bash -c " + checkJava + " check " + sparkSubmit + " 2>/dev/null; [ $? != " + checkStatus + " ] || " + failForJava + "; }"
}

// CheckMayHaveFailed is like DownloadMayHaveFailed for CheckCommand. Only CheckFailure is conclusive.
func CheckMayHaveFailed(message string) bool {
	return strings.HasSuffix(message, "exited with status "+checkStatus)
}

// CheckFailure returns the line in the tail of a task's stderr with which its CheckCommand has failed, or "".
func CheckFailure(stderr string) string {
	for _, line := range []string{noSpark, noJava} {
		if hasLine(stderr, line) {
			return line
		}
	}
	return ""
}

const (
	// SecretsFile is the name of the properties file with a driver's secrets.
	SecretsFile = ".spark-dispatcher.properties"

	// SecretsHeading is the line of SecretsFile that precedes the secrets. The agent's settings are inserted above it.
	SecretsHeading = "#submission"

	// AgentJars is a shell word with each of the agent's jars after a comma. It must follow the plug-in in --jars.
	AgentJars = `"$ha_dispatcher_jars"`

	// hookName is the file to which a task writes the hook.
	hookName = ".ha-dispatcher-hook.sh"
)

// The scripts of settingsCommand.Command, as shell words. hook defines ha_dispatcher_read, which finds the agent's settings,
// and listJars defines the function with which it extracts spark.jars.
var (
	settingsReplacer = strings.NewReplacer("@SECRETS_FILE@", SecretsFile, "@SECRETS_HEADING@", SecretsHeading)
	hook             = scriptWord(settingsReplacer.Replace(settingsSource) + hookSource)
	listJars         = scriptWord(jarsSource)
)

// settingsCommand describes how a task keeps the agent's Spark settings, which --properties-file and --jars would replace.
//
// Only spark-submit knows where the settings are, since it may be a site's wrapper, and it must run only once. So the
// task starts it with the settings of the installation around it. It also sets BASH_ENV to a hook, which bash runs at
// the start of Spark's bin/spark-class, and which corrects the settings there. If a wrapper does not pass BASH_ENV on,
// the first settings stay.
//
// All fields are shell words.
type settingsCommand struct {
	Sandbox     string // the directory for the hook
	SparkSubmit string // the executable
	Secrets     string // the path of SecretsFile, or "" if there is none
	Plugin      string // the entry of --jars before AgentJars, or "" if the agent's jars are not wanted
}

// Command returns a shell command that must directly precede spark-submit. It always succeeds.
func (s settingsCommand) Command() string {
	const file = `"$ha_dispatcher_hook"`
	var removeChecksum, jarsScript, options string
	if s.Plugin != "" {
		jarsScript, options = listJars, ` --jars "$ha_dispatcher_jar"`
	}
	if s.Secrets != "" {
		options += " --properties-file " + s.Secrets
		// With a checksum from an earlier run, the new file would look as if a wrapper had edited it.
		removeChecksum = "rm -f " + s.Secrets + ".sum; "
	}
	return "{ " + removeChecksum +
		// The user of an image may be unable to write to the sandbox.
		`ha_dispatcher_hook=$(cd "` + s.Sandbox + `" && [ -w . ] && pwd || mktemp -d)/` + hookName + "; " +
		"printf %s " + jarsScript + hook + " >" + file + "; " +
		"ha_dispatcher_jar=" + s.Plugin + "; " +
		"export ha_dispatcher_jar ha_dispatcher_jars ha_dispatcher_env; " +
		// In POSIX mode, bash would ignore BASH_ENV.
		`ha_dispatcher_jars=$(BASH_ENV= bash -c '. "$1"; shift; ha_dispatcher_read "$@"' ` +
		`"$(command -v ` + s.SparkSubmit + `)" ` + file + options + "); " +
		"ha_dispatcher_env=$BASH_ENV; " +
		"export BASH_ENV=" + file + "; }"
}

// The shell scripts that become part of a task's command. Each explains itself in its comments.
var (
	//go:embed check.sh
	checkSource string
	//go:embed hook.sh
	hookSource string
	//go:embed jars.sh
	jarsSource string
	//go:embed java.sh
	javaSource string
	//go:embed settings.sh
	settingsSource string
	//go:embed supervise.sh
	superviseSource string
	//go:embed relay.sh
	relaySource string
	//go:embed others.sh
	othersSource string

	runJava   = scriptWord(javaSource + `exec "$java" "$@" >&2`)
	checkJava = scriptWord(strings.NewReplacer("@STATUS@", checkStatus, "@FIND_JAVA@", javaSource).Replace(checkSource))
	supervise = scriptWord(othersSource + superviseSource)
	relay     = scriptWord(othersSource + relaySource)

	commentOrIndent = regexp.MustCompile(`(?m)^ *(#.*\n)?`)
)

// scriptWord returns a script as a single-quoted shell word. It strips comments and indentation, because a task's
// command is limited in size.
func scriptWord(source string) string {
	return "'" + strings.ReplaceAll(commentOrIndent.ReplaceAllString(source, ""), "'", `'\''`) + "'"
}

// supervisorScript returns the words to put before a command so that, after SIGTERM, its task lasts until all of its
// processes have ended. With forward, the supervisor also passes the signal on to those processes, for containerizers
// that signal only the first one.
func supervisorScript(forward bool) string {
	if forward {
		return `"$0" -c ` + supervise + " sh forward" // a Docker parameter may have chosen another shell
	}
	return "/bin/sh -c " + supervise + " sh wait"
}

// relayScript returns the words to put before a command so that the signals for a container's first process reach it. Once
// the command has ended after a signal, the other processes get SIGTERM.
func relayScript() string { return `"$0" -c ` + relay + ` "$0"` }
