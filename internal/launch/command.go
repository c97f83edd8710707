package launch

import (
	"cmp"
	"math"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file assembles the shell command line that starts a driver; the package comment shows its shape. The parts come
// from files.go, properties.go, plugin.go and entrypoint.go.
//
// The helpers return shell text, and follow two conventions. A "word" is already quoted for the shell. A command that
// runs before spark-submit is either empty or ends with its separator ("; " or " && "), so they can be concatenated.

// sparkForm describes how to call spark-submit on the agent, which depends on where Spark is: in an image, in a fetched
// package, or installed on the agent. The command line is setup + prefix + executable, followed by the options.
type sparkForm struct {
	setup      string // the commands that run first, such as a change to Spark's directory, or ""
	prefix     string // assignments before the executable, followed by a space, or ""
	executable string // spark-submit, as a shell word
	home       string // Spark's directory as a shell word, relative to where the command runs
	sandbox    string // directory of the fetched files, as shell text that may contain a variable
}

// form returns the form for the first source of Spark that the driver has: a Docker image, an executor URI, or a Spark
// home. Without any, it uses the spark-submit on the agent's PATH.
func (b *builder) form() (sparkForm, error) {
	if sparkconf.DockerImage.Get(b.submitted) != "" {
		return b.imageForm(), nil
	}
	if uri := b.executorURI(); uri != "" {
		base := mesosutil.PackageBaseName(uri)
		if base == "" || base[0] == '-' {
			return sparkForm{}, &InvalidError{Key: sparkconf.ExecutorURI.Name, Value: uri,
				Reason: "the directory cannot be derived from the file name of the Spark package"}
		}
		return sparkForm{
			setup:      mesosutil.EnterPackage(uri) + "; ",
			prefix:     mesosutil.LibraryPathPrefix(b.libraryPath()) + " ",
			executable: "bin/spark-submit",
			home:       ".",
			sandbox:    "..",
		}, nil
	}
	home := cmp.Or(sparkconf.ExecutorHome.Get(b.submitted), b.conf.SparkHome)
	if home == "" {
		// Spark does not launch such a driver. But the agent may know where its
		// Spark is; if not, the driver fails with the shell's error.
		return sparkForm{executable: "spark-submit", home: "${SPARK_HOME:-.}", sandbox: "."}, nil
	}
	home = path.Clean(home)
	return sparkForm{
		executable: mesosutil.ShellPath(strings.TrimSuffix(home, "/") + "/./bin/spark-submit"),
		home:       mesosutil.ShellPath(home),
		sandbox:    ".",
	}, nil
}

// usesAgentsSpark reports whether the driver relies on the agent's PATH, because nothing says where Spark is.
func (b *builder) usesAgentsSpark() bool {
	return b.desc.Command == "" && sparkconf.DockerImage.Get(b.submitted) == "" && b.executorURI() == "" &&
		cmp.Or(sparkconf.ExecutorHome.Get(b.submitted), b.conf.SparkHome) == ""
}

// executorURI returns the URI of the Spark package, from spark.executor.uri or else from the client's environment, or
// "".
func (b *builder) executorURI() string {
	uri := sparkconf.ExecutorURI.Get(b.submitted)
	if uri == "" {
		for _, e := range b.desc.Environment {
			if e.Key == executorURIVariable {
				uri = e.Value
			}
		}
	}
	return strings.TrimSpace(uri)
}

// libraryPath returns the dispatcher's extra library path, followed by the driver's own.
func (b *builder) libraryPath() []string {
	var paths []string
	if b.conf.ExtraLibraryPath != "" {
		paths = append(paths, b.conf.ExtraLibraryPath)
	}
	return append(paths, b.desc.LibraryPath()...)
}

// commandLine returns the command for the agent's shell. secrets is the value of secretsVariable, with the properties
// that must stay out of the command line, or "" if there are none.
func (b *builder) commandLine() (line, secrets string, err error) {
	before, err := b.preamble()
	if err != nil {
		return "", "", err
	}
	supervisor, err := b.supervisor()
	if err != nil {
		return "", "", err
	}
	shell, shellName := "/bin/sh", " sh"
	if supervisor != "" && b.isInDocker() {
		before = exitAtSIGTERM + before
		shell, shellName = `"$0"`, "" // a Docker parameter may have chosen another shell
	}
	// A driver that is a shell command does not go through spark-submit.
	if command := b.desc.Command; command != "" {
		if supervisor != "" {
			command = "exec " + supervisor + shell + " -c " + mesosutil.ShellWord(command) + shellName
		}
		return before + command, "", nil
	}
	f, err := b.form()
	if err != nil {
		return "", "", err
	}
	f = b.runInSandbox(f)
	// Everything that must happen before spark-submit, in order. It has several kilobytes, so it is joined only once.
	setup := []string{before, f.setup, b.restoreApplication(f), b.unpackArchives(f), b.unpackPyFiles(f), b.prepareUploads(f)}
	shown, hidden, expanded := b.properties()
	if b.masterIsSecret() {
		hidden = append(hidden, KV{Key: sparkconf.Master.Name, Value: b.master()})
	}
	class, firstArgs := b.entryPoint(f)
	words := append(b.options(f, class), confOptions(shown)...)
	hasSecrets := len(hidden)+len(expanded) > 0
	if hasSecrets {
		setup = append(setup, writeSecrets(f, b.secretsFileHead(f), expanded))
		words = append(words, "--properties-file", f.file(SecretsFile))
	}
	words = append(words, b.primaryResource(f))
	words = append(words, firstArgs...)
	if !b.shortened {
		setup = append(setup, CheckCommand(f.executable), " && ")
	}
	if b.commandProvidesPlugin() {
		setup = append(setup, b.pluginSetupCommand(f))
	}
	setup = append(setup, b.keepAgentConf(f, hasSecrets))
	if supervisor != "" || b.commandProvidesPlugin() {
		// With exec, no shell stays behind to take the SIGTERM, or to show the encoded plug-in in ps.
		f.prefix += "exec " + supervisor
	}
	line = strings.Join(append(setup, f.prefix, f.executable, " ", strings.Join(words, " "), " ", arguments(b.desc.Args)), "")
	return line, secretsText(hidden), nil
}

// preamble returns the commands with which every driver's command line begins. They export variables, exit if a secret
// file is missing, and unpack a shell command's archives.
func (b *builder) preamble() (string, error) {
	secrets, err := b.secrets()
	if err != nil {
		return "", err
	}
	commands := b.exports() + b.exportFrameworkID() + spark.RequireSecretFiles(secrets) + b.unpackForCommand()
	if !b.shortened {
		commands = taskuser.DefaultHome + commands // first, because a placeholder may name HOME
	}
	if b.placement.QueueUser != "" {
		commands = taskuser.PrivateFiles + commands
	}
	return commands, nil
}

// options returns the options of spark-submit that precede the properties, as shell words. class is the main class, or
// "".
func (b *builder) options(f sparkForm, class string) []string {
	quote := mesosutil.ShellWord
	words := []string{"--name", variableWord(b.desc.Name)}
	if !b.masterIsSecret() {
		words = append(words, "--master", quote(b.master()))
	}
	if !b.shortened {
		words = append(words, "--deploy-mode", "client")
		words = append(words, "--conf", b.frameworkIDProperty()) // spark-env.sh may overwrite SPARK_SUBMIT_OPTS
	}
	// spark-submit accepts only whole numbers since 3.2 (SPARK-39617). For a
	// fraction, the container's cpus apply.
	if b.desc.Cores == math.Trunc(b.desc.Cores) {
		words = append(words, "--driver-cores", strconv.FormatFloat(b.desc.Cores, 'f', 0, 64))
	}
	words = append(words, "--driver-memory", strconv.FormatInt(b.desc.MemoryMiB, 10)+"M")
	if class != "" {
		words = append(words, "--class", quote(class))
	}
	if v, ok := b.submitted.Lookup(sparkconf.ExecutorMemory.Name); ok {
		words = append(words, "--executor-memory", quote(v))
	}
	if v, ok := b.submitted.Lookup(sparkconf.CoresMax.Name); ok {
		words = append(words, "--total-executor-cores", quote(v))
	}
	if files := b.pyFiles(f); files != "" {
		words = append(words, "--py-files", files)
	}
	return append(words, b.listOptions(f, b.addedJars(f))...)
}

// master returns the driver's master: the submission's or the dispatcher's override if there is one, and otherwise
// the Mesos master. PluginScheme without hosts stands for all nodes.
//
// It never has the nodes' password for ZooKeeper, with which a job could remove the masters from their election.
func (b *builder) master() string {
	m := cmp.Or(sparkconf.DriverMaster.Get(b.submitted), b.conf.DriverMaster, mesosScheme+b.conf.Master)
	switch login := redact.ZooKeeperLogin.FindString(b.conf.Master); {
	case m == PluginScheme:
		return nodesURL(b.placement.Nodes)
	case login == "" || !strings.Contains(m, login):
		return m
	case b.placement.LeadingMaster != "":
		return mesosScheme + b.placement.LeadingMaster
	default:
		return strings.Replace(m, login, "zk://", 1)
	}
}

// masterIsSecret reports whether an override gives the driver a password of its own for ZooKeeper. The master then goes
// with the secret properties instead of in --master.
func (b *builder) masterIsSecret() bool { return redact.ZooKeeperLogin.MatchString(b.master()) }

// primaryResource returns the path of the application's file as a shell word.
func (b *builder) primaryResource(f sparkForm) string {
	if b.desc.isSparksServer() {
		return "spark-internal" // spark-submit's word for no file
	}
	if b.isAppInContainer() {
		return mesosutil.ShellPath(netutil.DecodePercent(strings.TrimPrefix(strings.TrimPrefix(b.desc.AppResource, "local:"), "//")))
	}
	return f.file(mesosutil.URIFileName(b.desc.AppResource))
}

// file returns the path of a fetched file as a shell word. The sandbox is outside the quotes, so that a variable in it
// expands. Spark would split a name at a comma or a #, so such a name is passed as an escaped file: URI, which needs an
// absolute path.
func (f sparkForm) file(name string) string {
	if !strings.ContainsAny(name, "#,") {
		return f.sandbox + "/" + mesosutil.ShellWord(name)
	}
	dir := f.sandbox
	if dir[0] != '$' {
		dir = "$PWD/" + dir
	}
	return `"file:` + dir + "/" + url.PathEscape(name) + `"`
}

// arguments quotes the application's arguments, and joins them with spaces.
func arguments(args []string) string {
	words := make([]string, len(args))
	for i, a := range args {
		words[i] = mesosutil.ShellWord(a)
	}
	return strings.Join(words, " ")
}

// exitAtSIGTERM keeps a driver from starting if it is killed while its command prepares it. The first process of a
// container ignores a signal for which it has no handler.
const exitAtSIGTERM = "trap 'exit 143' TERM; "

// These recognize the shell commands that depend on being the first process of their container.
var (
	replacesItsShell = regexp.MustCompile(`^([^'"(]*[;&\n])?\s*exec\s+[^\s\d<>&]`)
	killsItsGroup    = regexp.MustCompile(`\bkill( +(-\S+|TERM))* +0\b`)
)

// supervisor returns the words that run a driver under a script that stays its parent, followed by a space. It returns
// "" if the driver needs none, or if its command has no space for it.
//
// Without a script, the grace period would often be cut short. Mesos sends SIGTERM to all processes of a task, but
// ends the task as soon as the first process has exited. That may be a shell, or the JVM that started Python. Docker
// signals only the first process, so there a script must pass the signal on, even without a grace period.
func (b *builder) supervisor() (string, error) {
	policy, err := b.killPolicy()
	command := b.desc.Command
	switch {
	case err != nil || b.shortened:
		return "", err
	case policy != nil:
		return supervisorScript(b.isInDocker()) + " ", nil
	case !b.isInDocker() || b.withoutRelay || replacesItsShell.MatchString(command):
		return "", nil
	case killsItsGroup.MatchString(command):
		return "", nil // only process 1 can go on after "kill 0"
	}
	return relayScript() + " ", nil
}
