package backend

import (
	"fmt"
	"hash/fnv"
	"path"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file describes the Mesos executor of an agent. Every task carries that description, an ExecutorInfo, and Mesos
// rejects a task whose description differs from that of the running executor. The description may contain secrets, so
// the log stores only its fingerprint and its resources. Each leader builds it again from the settings, and compares
// the fingerprints (fine_describe.go).

// AgentExecutorSpec identifies the agent that a fine-grained executor runs on.
type AgentExecutorSpec struct {
	AppID      string // the framework id, which is Spark's application id
	ExecutorID string // the agent id
	Host       string // the agent's hostname, as in the offer
}

// ExecutorBuilder describes the Mesos executor of an agent: its command, data and container. The
// backend fills in ids and resources. For a given agent, the result must be the same every time and on
// all nodes, because Mesos rejects a task whose ExecutorInfo differs from that of the running
// executor.
type ExecutorBuilder func(AgentExecutorSpec) (*mesos.ExecutorInfo, error)

// fineExecutorClass is the main class of Spark's own executor for fine-grained mode.
const fineExecutorClass = "org.apache.spark.executor.MesosExecutorBackend"

// noFetcherCache is the argument that keeps Mesos from caching a file that it fetches.
const noFetcherCache = false

// taskExecutorClass is the main class of Context.TaskExecutor.
const taskExecutorClass = "io.github.hadispatcher.spark.executor.TaskExecutor"

// AgentExecutor describes an executor that runs Context.TaskExecutor if that is set, and otherwise the
// one that Spark's fine-grained backend starts.
func (s *Settings) AgentExecutor(e AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
	variables, err := s.plainVariables(ExecutorSpec{AppID: e.AppID, ExecutorID: e.ExecutorID})
	if err != nil {
		return nil, err
	}
	secrets, err := spark.SecretVariables(s.container, s.secrets)
	if err != nil {
		return nil, toInvalidError(err, "")
	}
	info, err := s.containerInfo()
	if err != nil {
		return nil, err
	}
	buildCommandLine := s.fineCommandLine
	if len(s.context.TaskExecutor) > 0 {
		buildCommandLine = s.taskExecutorLine
	}
	commandLine, uris, err := buildCommandLine()
	if err != nil {
		return nil, err
	}
	return &mesos.ExecutorInfo{
		Command: &mesos.CommandInfo{
			Value:       s.withUserSetup(commandLine),
			URIs:        append(uris, mesosutil.FetchURIs(sparkconf.URIs.Get(s.conf), noFetcherCache)...),
			Environment: &mesos.Environment{Variables: append(variables, secrets...)},
		},
		Data: s.executorData, Container: info,
	}, nil
}

// fineCommandLine returns the command that starts fineExecutorClass, and the Spark package to fetch, if any.
func (s *Settings) fineCommandLine() (string, []mesos.CommandInfo_URI, error) {
	home := sparkconf.ExecutorHome.GetOr(s.conf, s.context.SparkHome)
	if home == "" { // Spark requires it even when it is not used
		return "", nil, &InvalidError{
			Key: sparkconf.ExecutorHome.Name, Reason: "Executor Spark home `spark.mesos.executor.home` is not set!",
		}
	}
	const preStart, execPrefix = "", "" // no commands precede the JVM, and it does not replace the shell
	line, uris, err := s.packageCommand(preStart, execPrefix, fineExecutorClass, noFetcherCache)
	if line != "" || err != nil {
		return line, uris, err
	}
	script := path.Join(home, "bin/spark-class")
	if mesosutil.ShellEscape(script) != script {
		return "", nil, &InvalidError{Key: sparkconf.ExecutorHome.Name, Value: home, Reason: "the path is passed to a shell unquoted, " +
			"so it must not contain spaces or shell metacharacters"}
	}
	leaveDir, base := s.leaveReadOnlyDir(home)
	return s.preamble() + leaveDir + s.libraryPath() + " " + base + script + " " + fineExecutorClass, nil, nil
}

// taskExecutorLine returns the command that runs Context.TaskExecutor, and the Spark package to fetch, if any. The
// command writes the jar to the sandbox, or to a temporary directory if the image's user cannot write there, and runs
// it with spark-class. That script only knows Spark's own executors, but Java runs the first class on its command line,
// so taskExecutorClass is passed as the last JVM option.
func (s *Settings) taskExecutorLine() (string, []mesos.CommandInfo_URI, error) {
	const jar = `"$dir/ha-dispatcher-executor.jar"`
	installJar := `dir=$PWD; [ -w "$dir" ] || dir=$(mktemp -d); ` + mesosutil.WriteFile(s.context.TaskExecutor, jar) + " && " +
		"export SPARK_EXECUTOR_CLASSPATH=" + jar + `"${SPARK_EXECUTOR_CLASSPATH:+:$SPARK_EXECUTOR_CLASSPATH}" ` +
		fmt.Sprintf(`SPARK_EXECUTOR_OPTS="$SPARK_EXECUTOR_OPTS -XX:MaxHeapSize=%dm %s" && `, s.HeapMiB, taskExecutorClass)
	line, uris, err := s.sparkClassCommand(noArchive, "")
	if err != nil {
		return "", nil, err
	}
	return installJar + line, uris, nil
}

// agentExecutor returns the ExecutorInfo that each task on an agent carries, and its fingerprint. The fingerprint
// leaves out the resources, which depend on the offer that the executor was started on.
func (s *Settings) agentExecutor(
	build ExecutorBuilder, e AgentExecutorSpec, resources []mesos.Resource,
) (*mesos.ExecutorInfo, uint64, error) {
	info, err := build(e)
	if err != nil {
		return nil, 0, err
	}
	if info == nil {
		return nil, 0, fmt.Errorf("no ExecutorInfo was returned for the executor on agent %s", e.ExecutorID)
	}
	out := *info
	if out.Command, out.Container, err = s.confine(s.asTaskUser(out.Command), out.Container); err != nil {
		return nil, 0, err
	}
	out.ExecutorID = mesos.ExecutorID{Value: e.ExecutorID}
	out.Resources = nil
	if out.Type == mesos.ExecutorInfo_UNKNOWN { // Spark omits the type, which is equivalent
		out.Type = mesos.ExecutorInfo_CUSTOM
	}
	data, err := out.Marshal()
	if err != nil {
		return nil, 0, fmt.Errorf("encode the executor of agent %s: %w", e.ExecutorID, err)
	}
	h := fnv.New64a()
	_, _ = h.Write(data)
	out.Resources = resources
	return &out, h.Sum64(), nil
}

// encodeResources converts an executor's resources to the form that the log stores, so that every leader describes the
// executor with the resources that it was started with.
func encodeResources(list []mesos.Resource) ([][]byte, error) {
	out := make([][]byte, len(list))
	for i := range list {
		var err error
		if out[i], err = list[i].Marshal(); err != nil {
			return nil, fmt.Errorf("encode %s: %w", list[i].Name, err)
		}
	}
	return out, nil
}

// decodeResources returns the resources that encodeResources has stored for an executor.
func decodeResources(x *fsm.AgentExecutor) ([]mesos.Resource, error) {
	out := make([]mesos.Resource, len(x.Resources))
	for i, data := range x.Resources {
		if err := out[i].Unmarshal(data); err != nil {
			return nil, fmt.Errorf("decode the resources of the executor on %s: %w", x.AgentId, err)
		}
	}
	return out, nil
}
