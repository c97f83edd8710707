package backend

import (
	"cmp"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file has the parts of an executor's shell command, environment and container that both modes use;
// coarse_command.go and fine_command.go assemble them. Mesos gives a running fine-grained executor only tasks that
// describe it exactly as it was started, so a change here may need the released form in fine_earlier.go.

// JavaModuleOptions are the options that Java 17 needs to run Spark 3.3 and later. A SparkContext
// prepends them to `spark.executor.extraJavaOptions` automatically; properties from any other source
// lack them.
const JavaModuleOptions = "-XX:+IgnoreUnrecognizedVMOptions " +
	"--add-opens=java.base/java.lang=ALL-UNNAMED " +
	"--add-opens=java.base/java.lang.invoke=ALL-UNNAMED " +
	"--add-opens=java.base/java.lang.reflect=ALL-UNNAMED " +
	"--add-opens=java.base/java.io=ALL-UNNAMED " +
	"--add-opens=java.base/java.net=ALL-UNNAMED " +
	"--add-opens=java.base/java.nio=ALL-UNNAMED " +
	"--add-opens=java.base/java.util=ALL-UNNAMED " +
	"--add-opens=java.base/java.util.concurrent=ALL-UNNAMED " +
	"--add-opens=java.base/java.util.concurrent.atomic=ALL-UNNAMED " +
	"--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED " +
	"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED " +
	"--add-opens=java.base/sun.nio.cs=ALL-UNNAMED " +
	"--add-opens=java.base/sun.security.action=ALL-UNNAMED " +
	"--add-opens=java.base/sun.util.calendar=ALL-UNNAMED " +
	"--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED " +
	"-Djdk.reflect.useDirectMethodHandle=false"

// ExecutorSpec describes an executor to launch.
type ExecutorSpec struct {
	AppID      string // the framework id, which is Spark's application id
	ExecutorID string // the task id
	Host       string // the agent's hostname, as in the offer
	Cores      int64  // as reported to Spark, including extra cores
	HeapMiB    int64  // 0: the application's
	Profile    uint32 // 0: the default resource profile
	AgentID    string // for links to its logs
	// Logs are links for Spark's executors page, by name.
	Logs map[string]string

	// URIs are further files to fetch, and Prepare has shell commands, each with a semicolon after it, that run in the executor's
	// working directory before its JVM starts. Config.TuneExecutor can set them.
	URIs    []mesos.CommandInfo_URI
	Prepare string
}

// replaceShell precedes the JVM's command, so that the JVM replaces the shell. It then receives SIGTERM itself and can
// delete its files, and Mesos receives its exit code.
const replaceShell = "exec "

// executorClass is the main class of Spark's coarse-grained executor.
const executorClass = "org.apache.spark.executor.CoarseGrainedExecutorBackend"

// sparkClassCommand returns the command that starts executorClass, without its arguments, and the Spark package to
// fetch, if any. preStart has shell commands that run just before the JVM starts. If there are none and Spark is
// installed on the agent, prepare's commands run instead. The two exclude each other because preStart may change the
// class path, which a class data archive from prepare would then not match.
func (s *Settings) sparkClassCommand(prepare func(home string) string, preStart string) (string, []mesos.CommandInfo_URI, error) {
	line, uris, err := s.packageCommand(preStart, replaceShell, executorClass, s.fetcherCache)
	if line != "" || err != nil {
		return line, uris, err
	}
	home := sparkconf.ExecutorHome.GetOr(s.conf, s.context.SparkHome)
	if home == "" {
		return "", nil, &InvalidError{
			Key: sparkconf.ExecutorHome.Name, Reason: "Executor Spark home `spark.mesos.executor.home` is not set!",
		}
	}
	script := `"` + strings.TrimSuffix(path.Clean(home), "/") + `/./bin/spark-class"`
	if mesosutil.ShellEscape(script) != script {
		return "", nil, &InvalidError{Key: sparkconf.ExecutorHome.Name, Value: home, Reason: "the path must not contain double quotes, " +
			"backticks or $(...)"}
	}
	leaveDir, base := s.leaveReadOnlyDir(home)
	script = `"` + base + script[1:] // insert base after the opening quote
	if preStart == "" {
		preStart = prepare(home)
	}
	return s.preamble() + leaveDir + preStart + s.libraryPath() + " " + replaceShell + script + " " + executorClass, nil, nil
}

// noArchive is the prepare argument of sparkClassCommand that adds no commands; compare Settings.prepareArchive.
func noArchive(string) string { return "" }

// packageCommand returns the command that starts class from a Spark package, and the package to fetch. Both are empty
// if no package is configured. preStart has shell commands that run just before the class, execPrefix is replaceShell
// or empty, and cache lets Mesos cache the package.
func (s *Settings) packageCommand(preStart, execPrefix, class string, cache bool) (string, []mesos.CommandInfo_URI, error) {
	uri := strings.TrimSpace(sparkconf.ExecutorURI.GetOr(s.conf, s.context.ExecutorURI))
	if uri == "" {
		return "", nil, nil
	}
	if base := mesosutil.PackageBaseName(uri); base == "" || base[0] == '-' {
		return "", nil, &InvalidError{Key: sparkconf.ExecutorURI.Name, Value: uri, Reason: "cannot derive the Spark directory from the " +
			"package's file name; use a name such as spark-3.5.1.tgz"}
	}
	leaveDir, base := s.leaveReadOnlyDir(".")
	script := "./bin/spark-class"
	if base != "" {
		script = `"` + base + script + `"`
	}
	line := s.preamble() + s.enterSandbox() + mesosutil.EnterPackage(uri) + "; " + leaveDir + preStart +
		s.libraryPath() + " " + execPrefix + script + " " + class
	return line, mesosutil.FetchURIs([]string{uri}, cache), nil
}

// libraryPath returns the command prefix for `spark.executor.extraLibraryPath`, or "" if that is
// unset.
func (s *Settings) libraryPath() string {
	var paths []string
	if p := sparkconf.ExecutorLibraryPath.Get(s.conf); p != "" {
		paths = append(paths, p)
	}
	return mesosutil.LibraryPathPrefix(paths)
}

// withUserSetup returns an executor's command line, preceded by the commands for Context.PrivateFiles, and by those
// that set HOME if it is unset.
func (s *Settings) withUserSetup(line string) *string {
	line = taskuser.DefaultHome + line
	if s.context.PrivateFiles {
		line = taskuser.PrivateFiles + line
	}
	return &line
}

// preamble returns the commands that an executor runs first: they check that its secret files exist and, in an image,
// choose where it keeps its data.
func (s *Settings) preamble() string {
	return spark.RequireSecretFiles(s.secrets) + s.useSandboxForData()
}

// useSandboxForData returns the commands that make an executor in an image keep its data in its sandbox.
func (s *Settings) useSandboxForData() string {
	if s.container.Image == "" {
		return ""
	}
	return spark.WritableSandbox(s.container.Containerizer) + `export SPARK_LOCAL_DIRS="${SPARK_LOCAL_DIRS:-$MESOS_SANDBOX}"; `
}

// enterSandbox returns the command that changes to the sandbox, which has the fetched files. Only a command in an image
// needs it, because that starts in the image's working directory.
func (s *Settings) enterSandbox() string {
	if s.container.Image == "" {
		return ""
	}
	return `cd "$MESOS_SANDBOX"; `
}

// leaveReadOnlyDir returns the commands that change to the sandbox if an image's working directory is not writable,
// because executors put their application's files into the working directory. base must then precede home, Spark's
// directory, so that a relative path still resolves.
func (s *Settings) leaveReadOnlyDir(home string) (commands, base string) {
	const leave = `[ -w . ] || cd "$MESOS_SANDBOX"; `
	switch {
	case s.container.Image == "":
		return "", ""
	case strings.HasPrefix(home, "/") || strings.HasPrefix(home, "$"):
		return leave, ""
	}
	return `start=$PWD; ` + leave, "$start/"
}

// plainVariables returns an executor's environment variables other than its secrets, in an order that is the same on
// all nodes.
func (s *Settings) plainVariables(e ExecutorSpec) ([]mesos.Environment_Variable, error) {
	var out []mesos.Environment_Variable
	add := func(name, value string) { out = append(out, mesos.Environment_Variable{Name: name, Value: &value}) }
	if classPath, set := s.conf.Lookup(sparkconf.ExecutorClassPath.Name); set {
		add("SPARK_EXECUTOR_CLASSPATH", classPath)
	}
	options := strings.NewReplacer("{{APP_ID}}", e.AppID, "{{EXECUTOR_ID}}", e.ExecutorID).Replace(s.javaOptions())
	add("SPARK_EXECUTOR_OPTS", strings.TrimSpace(strings.Join(append(s.startupOptions(), options), " ")))
	env := s.executorEnv(e)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			return nil, &InvalidError{Key: sparkconf.ExecutorEnv.Name + name, Reason: "the name of an environment variable must not be " +
				"empty, or contain '=' or a NUL byte"}
		}
		add(name, env[name])
	}
	return out, nil
}

// executorEnv returns the environment that a SparkContext gives to all its executors.
func (s *Settings) executorEnv(e ExecutorSpec) map[string]string {
	heap := cmp.Or(e.HeapMiB, s.HeapMiB)
	env := map[string]string{"SPARK_EXECUTOR_MEMORY": strconv.FormatInt(heap, 10) + "m"}
	if !strings.HasPrefix(s.context.SparkVersion, "2.") {
		env["OMP_NUM_THREADS"] = strconv.Itoa(int(math.Ceil(s.taskCPUs)))
	}
	maps.Copy(env, sparkconf.ExecutorEnv.Get(s.conf))
	if user := cmp.Or(s.context.TaskUser, s.user); user != "" && env["SPARK_USER"] == "" {
		env["SPARK_USER"] = user
	}
	for name, link := range e.Logs {
		env["SPARK_LOG_URL_"+strings.ToUpper(name)] = link
	}
	if e.AgentID != "" { // for spark.ui.custom.executor.log.url
		for name, value := range map[string]string{
			"APP_ID": e.AppID, "EXECUTOR_ID": e.ExecutorID, "AGENT_ID": e.AgentID, "LOG_FILES": strings.Join(logFiles, ","),
		} {
			env["SPARK_EXECUTOR_ATTRIBUTE_"+name] = value
		}
	}
	return env
}

// logFiles are the files in a sandbox that Mesos writes.
var logFiles = []string{"stdout", "stderr"}

// javaOptions returns the user's options for an executor's JVM. The default options come first, so that the extra ones
// override them.
func (s *Settings) javaOptions() string {
	return strings.TrimSpace(sparkconf.ExecutorDefaultJavaOptions.Get(s.conf) + " " + sparkconf.ExecutorJavaOptions.Get(s.conf))
}

// startupPrefixes are the prefixes of the properties that an executor needs to connect
// to its driver, which sends it the others. They are those of
// SparkConf.isExecutorStartupConf, except for ports, which are not needed that early.
var startupPrefixes = []string{"spark.auth", "spark.rpc", "spark.network", "spark.ssl"}

// startupOptions returns the properties that match startupPrefixes, as sorted Java options. It leaves out secrets,
// because any user of an agent can read command lines.
func (s *Settings) startupOptions() (options []string) {
	for key, value := range s.conf.All() {
		keyHasPrefix := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
		isSecret := strings.HasPrefix(key, sparkconf.AuthSecret.Name) || strings.Contains(key, "Password")
		if slices.ContainsFunc(startupPrefixes, keyHasPrefix) && !isSecret {
			options = append(options, quoteOption("-D"+key+"="+value))
		}
	}
	slices.Sort(options)
	return options
}

// quoteOption quotes a Java option for Spark's launcher, which splits the options at white space.
func quoteOption(option string) string {
	if !strings.ContainsAny(option, " \t\n\"'\\") {
		return option
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(option) + `"`
}

// asTaskUser returns a command that runs as Context.TaskUser, if that is set. It does not modify its argument.
func (s *Settings) asTaskUser(command *mesos.CommandInfo) *mesos.CommandInfo {
	if s.context.TaskUser == "" || command == nil {
		return command
	}
	out := *command // a program's builder may return the same command each time
	out.User = new(s.context.TaskUser)
	return &out
}

// confine applies Context.Confine to an executor.
func (s *Settings) confine(command *mesos.CommandInfo, info *mesos.ContainerInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
	if s.context.Confine == nil {
		return command, info, nil
	}
	return s.context.Confine(command, info)
}

// containerInfo returns an executor's container, including the volumes for file-based secrets.
func (s *Settings) containerInfo() (*mesos.ContainerInfo, error) {
	volumes, err := s.secrets.Volumes()
	if err != nil {
		return nil, toInvalidError(err, "")
	}
	info := s.container.Info()
	info.Volumes = append(info.Volumes, volumes...)
	return info, nil
}
