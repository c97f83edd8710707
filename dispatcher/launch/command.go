package launch

import (
	"cmp"
	"math"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/bootstrap"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/container"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// sparkForm describes how to call spark-submit on the agent.
type sparkForm struct {
	enter      string // command that changes to Spark's directory, or ""
	prefix     string // assignments before the executable, followed by a space, or ""
	executable string
	home       string // Spark's directory as a shell word, relative to where the command runs
	sandbox    string // directory of the fetched files, as shell text that may contain a variable
}

// form selects the first that applies: Docker image, executor URI, home.
// Otherwise, it uses the spark-submit on the agent's PATH.
func (b *builder) form() (sparkForm, error) {
	if sparkconf.DockerImage.Get(b.submitted) != "" {
		return b.imageForm(), nil
	}
	if uri := b.executorURI(); uri != "" {
		base := mesosutil.PackageBaseName(uri)
		if base == "" || base[0] == '-' {
			return sparkForm{}, &InvalidError{Key: sparkconf.ExecutorURI.Name, Value: uri, Reason: "the directory cannot be derived from the file name of the Spark package"}
		}
		return sparkForm{
			enter:      mesosutil.EnterPackage(uri) + "; ",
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

// agentsOwnSpark reports whether the driver relies on the agent's PATH, because nothing says where Spark is.
func (b *builder) agentsOwnSpark() bool {
	return b.d.Command == "" && sparkconf.DockerImage.Get(b.submitted) == "" && b.executorURI() == "" &&
		cmp.Or(sparkconf.ExecutorHome.Get(b.submitted), b.conf.SparkHome) == ""
}

func (b *builder) executorURI() string {
	uri := sparkconf.ExecutorURI.Get(b.submitted)
	if uri == "" {
		for _, e := range b.d.Environment {
			if e.Key == executorURIVariable {
				uri = e.Value
			}
		}
	}
	return strings.TrimSpace(uri)
}

func (b *builder) libraryPath() []string {
	var paths []string
	if b.conf.ExtraLibraryPath != "" {
		paths = append(paths, b.conf.ExtraLibraryPath)
	}
	return append(paths, b.d.LibraryPath()...)
}

// commandLine returns the command for the agent's shell, and the secret
// properties to pass in the environment ("" if there are none).
func (b *builder) commandLine() (line, secrets string, err error) {
	before, err := b.preparation()
	if err != nil {
		return "", "", err
	}
	supervisor, err := b.supervisor()
	if err != nil {
		return "", "", err
	}
	if command := b.d.Command; command != "" {
		if supervisor != "" {
			command = "exec " + supervisor + "/bin/sh -c " + mesosutil.ShellWord(command) + " sh"
		}
		return before + command, "", nil
	}
	f, err := b.form()
	if err != nil {
		return "", "", err
	}
	f = b.besideFiles(f)
	f.enter = before + f.enter + b.restoreApplication(f) + b.unpack(f) + b.unpackPyFiles(f) + b.prepareUploads(f)
	shown, hidden, expanded := b.properties()
	class, firstArgs := b.entryPoint(f)
	words := append(b.options(f, class), confOptions(shown)...)
	hasSecrets := len(hidden)+len(expanded) > 0
	if hasSecrets {
		f.enter += writeSecrets(f, b.beforeSecrets(f), expanded)
		words = append(words, "--properties-file", f.file(secretsFile))
	}
	words = append(words, b.primaryResource(f))
	words = append(words, firstArgs...)
	if b.writesPlugin() {
		f.enter += b.writePlugin(f)
	}
	f.enter += b.keepAgentConf(f, hasSecrets)
	if supervisor != "" || b.writesPlugin() {
		// With exec, no shell stays behind to die at SIGTERM, or to show the encoded plug-in in ps.
		f.prefix += "exec " + supervisor
	}
	line = f.enter + f.prefix + f.executable + " " + strings.Join(words, " ") + " " + arguments(b.d.Args)
	return line, secretsText(hidden), nil
}

// preparation returns the commands that precede every driver's own: they set variables, exit if a secret
// is missing, and unpack a shell command's archives.
func (b *builder) preparation() (string, error) {
	secrets, err := b.secrets()
	return b.exports() + b.exportFrameworkID() + container.RequireSecretFiles(secrets) + b.unpackForCommand(), err
}

// options returns the options between the executable and the properties.
func (b *builder) options(f sparkForm, class string) []string {
	esc := mesosutil.ShellWord
	words := []string{"--name", variableWord(b.d.Name), "--master", esc(b.master())}
	if b.conf.KeepAgentSettings {
		words = append(words, "--deploy-mode", "client")
		words = append(words, "--conf", b.frameworkID()) // spark-env.sh may overwrite SPARK_SUBMIT_OPTS
	}
	// spark-submit accepts only whole numbers since 3.2 (SPARK-39617). For a
	// fraction, the container's cpus apply.
	if b.d.Cores == math.Trunc(b.d.Cores) {
		words = append(words, "--driver-cores", strconv.FormatFloat(b.d.Cores, 'f', 0, 64))
	}
	words = append(words, "--driver-memory", strconv.FormatInt(b.d.MemoryMiB, 10)+"M")
	if class != "" {
		words = append(words, "--class", esc(class))
	}
	if v, ok := b.submitted.Lookup(sparkconf.ExecutorMemory.Name); ok {
		words = append(words, "--executor-memory", esc(v))
	}
	if v, ok := b.submitted.Lookup(sparkconf.CoresMax.Name); ok {
		words = append(words, "--total-executor-cores", esc(v))
	}
	if files := b.pyFiles(f); files != "" {
		words = append(words, "--py-files", files)
	}
	return append(words, b.listOptions(f, b.addedJars(f))...)
}

// master returns where the driver registers.
func (b *builder) master() string {
	switch m := cmp.Or(sparkconf.DriverMaster.Get(b.submitted), b.conf.DriverMaster); m {
	case "":
	case PluginScheme:
		return nodesURL(b.p.Nodes)
	default:
		return m
	}
	return mesosScheme + b.conf.Master
}

// primaryResource returns the path of the application's file for the driver.
func (b *builder) primaryResource(f sparkForm) string {
	if b.localInContainer() {
		return mesosutil.ShellPath(unescaped(strings.TrimPrefix(strings.TrimPrefix(b.d.AppResource, "local:"), "//")))
	}
	return f.file(mesosutil.URIFileName(b.d.AppResource))
}

// file returns the path of a fetched file as a shell word. The sandbox is
// outside the quotes, so that a variable in it expands. Spark would split some names, which are
// therefore encoded in a URI.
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

func arguments(args []string) string {
	words := make([]string, len(args))
	for i, a := range args {
		words[i] = mesosutil.ShellWord(a)
	}
	return strings.Join(words, " ")
}

// supervisor returns the words that precede a driver with a grace period, followed by a space, or "".
//
// Mesos sends SIGTERM to all processes of a task, but ends the task as soon as the first process has exited. That
// may be a shell, or the JVM that started Python. Docker signals only the first process.
func (b *builder) supervisor() (string, error) {
	if policy, err := b.killPolicy(); policy == nil || b.shortened {
		return "", err
	}
	container, err := b.container()
	if err != nil {
		return "", err
	}
	return bootstrap.Supervisor(container.Docker != nil) + " ", nil
}
