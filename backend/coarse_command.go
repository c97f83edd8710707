package backend

import (
	"path"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// CommandBuilder builds the command of an executor.
type CommandBuilder func(ExecutorSpec) (*mesos.CommandInfo, error)

// Command builds the same executor command as Spark's coarse-grained backend.
func (s *Settings) Command(e ExecutorSpec) (*mesos.CommandInfo, error) {
	return s.command(e, s.prepareArchive)
}

// command is like Command, but lets the caller choose the commands that prepare the JVM's start; see sparkClassCommand.
func (s *Settings) command(e ExecutorSpec, prepare func(home string) string) (*mesos.CommandInfo, error) {
	variables, err := s.environment(e)
	if err != nil {
		return nil, err
	}
	commandLine, uris, err := s.sparkClassCommand(prepare, e.Prepare)
	if err != nil {
		return nil, err
	}
	commandLine += s.arguments(e)
	return &mesos.CommandInfo{
		Value:       s.withUserSetup(commandLine),
		URIs:        slices.Concat(uris, mesosutil.FetchURIs(sparkconf.URIs.Get(s.conf), s.fetcherCache), e.URIs),
		Environment: &mesos.Environment{Variables: s.withShuffleLocalDirs(variables, e.AppID)},
	}, nil
}

// prepareArchive returns the commands that speed up the JVM's start with a class data sharing archive. It returns
// none in an image, where the archive would disappear with the container, or if the Java options already
// configure class data sharing.
func (s *Settings) prepareArchive(home string) string {
	if s.container.Image != "" || spark.HasClassData(s.javaOptions()) {
		return ""
	}
	return spark.ClassDataOfExecutor(path.Clean(home))
}

// arguments returns the arguments of executorClass, with a leading space. Their order and the host name depend on the
// version of Spark.
func (s *Settings) arguments(e ExecutorSpec) string {
	escape := mesosutil.ShellEscape
	coresFlag := " --cores " + strconv.FormatInt(e.Cores, 10)
	namedNetwork := len(s.container.Info().NetworkInfos) > 0
	line := " --driver-url " + escape(s.driverURL) + " --executor-id " + escape(e.ExecutorID)
	if strings.HasPrefix(s.context.SparkVersion, "2.") {
		host := sparkconf.Host(e.Host)
		if namedNetwork { // the container has an address of its own
			host = "0.0.0.0"
		}
		return line + " --hostname " + mesosutil.ShellWord(host) + coresFlag + " --app-id " + escape(e.AppID)
	}
	line += coresFlag + " --app-id " + escape(e.AppID)
	if !namedNetwork { // on a named network, the agent's host name is not the container's (SPARK-28778)
		line += " --hostname " + mesosutil.ShellWord(sparkconf.Host(e.Host))
	}
	if e.Profile != 0 {
		line += " --resourceProfileId " + strconv.FormatUint(uint64(e.Profile), 10)
	}
	return line
}

// environment returns all environment variables of an executor, including its secrets.
func (s *Settings) environment(e ExecutorSpec) ([]mesos.Environment_Variable, error) {
	variables, err := s.plainVariables(e)
	if err != nil {
		return nil, err
	}
	secrets, err := spark.SecretVariables(s.container, s.secrets)
	if err != nil {
		return nil, toInvalidError(err, "")
	}
	return append(append(variables, s.secretVariables()...), secrets...), nil
}

// startupSecrets lists the secrets that an executor needs to connect to its driver. If the property on is true, the
// value of the property key is passed in the environment variable. Unlike a command line, the environment is not
// readable by other users.
var startupSecrets = []struct{ on, key, variable string }{
	{sparkconf.Authenticate.Name, sparkconf.AuthSecret.Name, "_SPARK_AUTH_SECRET"},
	{sparkconf.SSL.Name, sparkconf.SSLKeyPassword.Name, "_SPARK_SSL_RPC_KEY_PASSWORD"},
	{sparkconf.SSL.Name, sparkconf.SSLPrivateKeyPassword.Name, "_SPARK_SSL_RPC_PRIVATE_KEY_PASSWORD"},
	{sparkconf.SSL.Name, sparkconf.SSLKeyStorePassword.Name, "_SPARK_SSL_RPC_KEY_STORE_PASSWORD"},
	{sparkconf.SSL.Name, sparkconf.SSLTrustStorePassword.Name, "_SPARK_SSL_RPC_TRUST_STORE_PASSWORD"},
}

// secretVariables returns the variables for the startupSecrets that are enabled and set.
func (s *Settings) secretVariables() (out []mesos.Environment_Variable) {
	for _, secret := range startupSecrets {
		on, _ := s.conf.Bool(secret.on, false)
		if value := s.conf.Text(secret.key, ""); on && value != "" {
			out = append(out, mesos.Environment_Variable{Name: secret.variable, Value: &value})
		}
	}
	return out
}

// taskInfo builds the Mesos task that runs an executor. The executor's number is both its task ID and its executor ID
// in Spark.
func (s *Settings) taskInfo(l *plannedLaunch, accept *acceptedOffer, fw *fsm.Framework, build CommandBuilder) (mesos.TaskInfo, error) {
	id := strconv.FormatUint(l.Number, 10)
	spec := ExecutorSpec{
		AppID: fw.ID, ExecutorID: id, Host: accept.Host, Cores: l.Cores + s.extraCores, HeapMiB: l.HeapMiB, Profile: l.Profile,
		AgentID: accept.AgentID,
		Logs:    s.logLinks(mesosapi.TaskFile{FrameworkID: fw.ID, AgentID: accept.AgentID, TaskID: id}, accept.AgentURL),
	}
	command, err := build(spec)
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	info, err := s.containerInfo()
	if err == nil {
		command, info, err = s.confine(command, info)
	}
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	return mesos.TaskInfo{
		Name: s.AppName + " " + id, TaskID: mesos.TaskID{Value: id}, AgentID: mesos.AgentID{Value: accept.AgentID},
		Resources: l.Resources, Command: s.asTaskUser(command), Container: info, Labels: &mesos.Labels{Labels: s.labels},
		KillPolicy: s.killPolicy(),
	}, nil
}

// logLinks returns links to the logs of a task, and to its sandbox if the web UI of Mesos
// is known.
func (s *Settings) logLinks(f mesosapi.TaskFile, agent *mesos.URL) map[string]string {
	links := make(map[string]string)
	if uiURL := sparkconf.ProxyBaseURL.Get(s.conf); uiURL != "" {
		links["sandbox"] = f.Page(uiURL)
	}
	if agent != nil {
		for _, f.Name = range logFiles {
			links[f.Name] = f.Download(agent)
		}
	}
	return links
}
