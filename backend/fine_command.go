package backend

import (
	"fmt"
	"hash/fnv"
	"path"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/container"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// AgentExecutorSpec identifies the agent that a fine-grained executor runs on.
type AgentExecutorSpec struct {
	AppID      string // the framework id, which is Spark's application id
	ExecutorID string // the agent id
	Host       string // of the agent, as in the offer
}

// ExecutorBuilder describes the Mesos executor of an agent: its command, data and container. The
// backend fills in ids and resources. For a given agent, the result must be the same every time and on
// all nodes, because Mesos rejects a task whose ExecutorInfo differs from that of the running
// executor.
type ExecutorBuilder func(AgentExecutorSpec) (*mesos.ExecutorInfo, error)

const fineExecutorClass = "org.apache.spark.executor.MesosExecutorBackend"

// TaskExecutorClass is the main class of Context.TaskExecutor.
const TaskExecutorClass = "io.github.hadispatcher.spark.executor.TaskExecutor"

// AgentExecutor describes an executor that runs Context.TaskExecutor if that is set, and otherwise the
// one that Spark's fine-grained backend starts.
func (s *Settings) AgentExecutor(e AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
	variables, err := s.variables(ExecutorSpec{AppID: e.AppID, ExecutorID: e.ExecutorID})
	if err != nil {
		return nil, err
	}
	secrets, err := container.SecretVariables(s.container, s.secrets)
	if err != nil {
		return nil, invalid(err, "")
	}
	info, err := s.containerInfo()
	if err != nil {
		return nil, err
	}
	line := s.fineCommandLine
	if len(s.context.TaskExecutor) > 0 {
		line = s.taskExecutorLine
	}
	value, uris, err := line()
	if err != nil {
		return nil, err
	}
	return &mesos.ExecutorInfo{
		Command: &mesos.CommandInfo{
			Value: &value, URIs: append(uris, mesosutil.FetchURIs(sparkconf.URIs.Get(s.conf), false)...),
			Environment: &mesos.Environment{Variables: append(variables, secrets...)},
		},
		Data: s.fineData, Container: info,
	}, nil
}

func (s *Settings) fineCommandLine() (string, []mesos.CommandInfo_URI, error) {
	home := sparkconf.ExecutorHome.GetOr(s.conf, s.context.SparkHome)
	if home == "" { // Spark requires it even when it is not used
		return "", nil, &InvalidError{Key: sparkconf.ExecutorHome.Name, Reason: "Executor Spark home `spark.mesos.executor.home` is not set!"}
	}
	line, uris, err := s.packageLine("", "", fineExecutorClass, false)
	if line != "" || err != nil {
		return line, uris, err
	}
	script := path.Join(home, "bin/spark-class")
	if mesosutil.ShellEscape(script) != script {
		return "", nil, &InvalidError{Key: sparkconf.ExecutorHome.Name, Value: home, Reason: "the path is passed to a shell unquoted, " +
			"so it must not contain spaces or shell metacharacters"}
	}
	leave, base := s.leaveReadOnly(home)
	return s.preparation() + leave + s.libraryPath() + " " + base + script + " " + fineExecutorClass, nil, nil
}

// taskExecutorLine returns a command that writes the jar to the sandbox, or to a temporary directory if the
// image's user cannot write there, and runs it with spark-class. That script only knows Spark's own
// executors, but Java runs the first class on its command line, so ours is passed as the last JVM option.
func (s *Settings) taskExecutorLine() (string, []mesos.CommandInfo_URI, error) {
	const jar = `"$dir/ha-dispatcher-executor.jar"`
	start := `dir=$PWD; [ -w "$dir" ] || dir=$(mktemp -d); ` + mesosutil.WriteFile(s.context.TaskExecutor, jar) + " && " +
		"export SPARK_EXECUTOR_CLASSPATH=" + jar + `"${SPARK_EXECUTOR_CLASSPATH:+:$SPARK_EXECUTOR_CLASSPATH}" ` +
		fmt.Sprintf(`SPARK_EXECUTOR_OPTS="$SPARK_EXECUTOR_OPTS -XX:MaxHeapSize=%dm %s" && `, s.HeapMiB, TaskExecutorClass)
	line, uris, err := s.sparkClass(noArchive, "")
	return start + line, uris, err
}

// agentExecutor returns the ExecutorInfo that each task on an agent carries, and its fingerprint
// without the resources.
func (s *Settings) agentExecutor(build ExecutorBuilder, e AgentExecutorSpec, resources []mesos.Resource) (*mesos.ExecutorInfo, uint64, error) {
	info, err := build(e)
	if err != nil {
		return nil, 0, err
	}
	if info == nil {
		return nil, 0, fmt.Errorf("no ExecutorInfo was returned for the executor on agent %s", e.ExecutorID)
	}
	out := *info
	out.Command = s.asTaskUser(out.Command)
	out.ExecutorID, out.Resources = mesos.ExecutorID{Value: e.ExecutorID}, nil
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

// encodeResources and decodeResources convert an executor's resources for the log, so that every leader
// describes the executor with the resources that it was started with.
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

func decodeResources(x *fsm.AgentExecutor) ([]mesos.Resource, error) {
	out := make([]mesos.Resource, len(x.Resources))
	for i, data := range x.Resources {
		if err := out[i].Unmarshal(data); err != nil {
			return nil, fmt.Errorf("decode the resources of the executor on %s: %w", x.AgentId, err)
		}
	}
	return out, nil
}

// agentInfo is the executor of an agent as its tasks name it.
type agentInfo struct {
	info        *mesos.ExecutorInfo
	fingerprint uint64
}

// executorKey identifies a running executor. The zero value stands for a new one on any agent.
type executorKey struct {
	agent string
	first uint64
}

func (g *agentOffers) executorKey() executorKey {
	if g.executor == nil {
		return executorKey{}
	}
	return executorKey{g.agentID, g.executor.First}
}

// followRelease checks all executors again once the members have agreed on a new release of the program.
func (f *finePolicy) followRelease(a *fsm.App) {
	if release := f.fine.workerRelease(a); release != f.release {
		f.release = release
		clear(f.checked)
	}
}

// describe takes the agents out of the plan whose executor cannot be described, or was started with other
// settings. It returns the descriptions that it has made.
//
// A description may contain a whole jar, and most agents get no task. Spark's executor and a Worker fail on all agents
// or on none, so with them, an executor is checked only once, and the rest is left to describeChosen.
func (f *finePolicy) describe(a *fsm.App, p *finePlan, problem *error) map[string]agentInfo {
	infos := make(map[string]agentInfo)
	p.usable = slices.DeleteFunc(p.usable, func(g *agentOffers) bool {
		if f.checked[g.executorKey()] {
			return false
		}
		x, err := f.describeAgent(a, g)
		if err == nil {
			err = startable(&mesos.TaskInfo{Executor: x.info})
		}
		switch {
		case err != nil:
			f.fine.cfg.Logger.Error("cannot build a valid ExecutorInfo for this agent; "+
				"declining its offers", "agent", g.agentID, "error", err)
			*problem = err
			p.decline(g, ReasonExecutor, &f.fine.settings.Refuse.Offer)
			return true
		case g.executor != nil && g.executor.Fingerprint != x.fingerprint:
			*problem = fmt.Errorf("the executor on %s was started with other settings or by an earlier release; "+
				"it gets no new tasks, and will be replaced once its running tasks have ended", g.agentID)
			if !f.liveOn(g.agentID, every) {
				f.lose(g.agentID, "it was started with other settings", 0)
			}
			p.decline(g, ReasonOther, nil)
			return true
		}
		if infos[g.agentID] = x; !f.fine.customExecutor {
			if len(f.checked) >= maxAgents {
				clear(f.checked)
			}
			f.checked[g.executorKey()] = true
		}
		return false
	})
	return infos
}

// describeChosen adds the missing descriptions for the agents that get tasks.
func (f *finePolicy) describeChosen(a *fsm.App, p *finePlan, infos map[string]agentInfo) (err error) {
	for _, g := range p.usable {
		if _, found := infos[g.agentID]; len(g.tasks) > 0 && !found {
			if infos[g.agentID], err = f.describeAgent(a, g); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *finePolicy) describeAgent(a *fsm.App, g *agentOffers) (x agentInfo, err error) {
	var resources []mesos.Resource
	if g.executor != nil {
		if resources, err = decodeResources(g.executor); err != nil {
			return x, err
		}
	}
	spec := AgentExecutorSpec{a.Framework.ID, g.agentID, g.host}
	x.info, x.fingerprint, err = f.fine.settings.agentExecutor(f.fine.cfg.Executor, spec, resources)
	x.fingerprint += uint64(f.release)
	if err == nil && g.executor != nil && g.executor.Fingerprint != x.fingerprint {
		if info := f.fine.settings.runningExecutor(g.executor.Fingerprint, spec, resources); info != nil {
			x = agentInfo{info, g.executor.Fingerprint}
		}
	}
	return x, err
}
