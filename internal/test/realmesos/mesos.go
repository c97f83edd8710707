package realmesos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// DefaultResources are the default resources of an agent.
const DefaultResources = "cpus:4;mem:4096;disk:8192;ports:[31000-31999]"

// ErrNotSeparate is returned by KillAgent and RestartAgent if Mesos is a single
// process.
var ErrNotSeparate = errors.New("realmesos: agents are separate processes only with Options.Separate")

// Options configure a Mesos; the zero value is one agent with DefaultResources,
// in a single process.
type Options struct {
	Agents    int    // default 1
	Resources string // each agent's resources, in Mesos' notation; default DefaultResources

	// Separate runs the master and every agent as separate processes.
	Separate bool
	// PerAgent overrides the settings of individual agents; it
	// requires Separate.
	PerAgent []AgentOptions

	// Standby adds a second master that redirects to the leader.
	Standby bool
	// ZooKeeper is a zk:// URL. With it, there are three masters, which elect their leader there, and Separate is implied.
	// Methods that speak of the master then mean the leader that Start or AwaitLeader has last found.
	ZooKeeper string

	// Env adds to or overrides the environment of all processes, for example
	// "MESOS_AGENT_PING_TIMEOUT=1secs"; MESOS_* variables are flags of master
	// and agent. Tasks inherit only JAVA_HOME and SPARK_LOCAL_IP, from here or
	// from this process.
	Env []string
	// Reader has the credentials with which Start waits for the agents, if Env makes Mesos authenticate reads.
	Reader *url.Userinfo

	// AnyUser lets tasks run as any Unix user, although the cache may be in a private home directory. Mesos then runs from a
	// copy of its programs.
	AnyUser bool
}

// AgentOptions override Options for one agent; empty fields have no effect.
type AgentOptions struct {
	Resources, Attributes string
	Hostname              string   // default 127.0.0.1
	Env                   []string // is added to Options.Env
}

// DockerEnv returns the environment that gives an agent the Docker containerizer, with this client and the daemon at
// this socket. The agent leaves the containers of other agents alone, so that several can share a daemon.
func DockerEnv(client, socket string) []string {
	return []string{
		"MESOS_CONTAINERIZERS=docker,mesos", "MESOS_DOCKER=" + client, "MESOS_DOCKER_SOCKET=" + socket, "MESOS_DOCKER_KILL_ORPHANS=false",
		taskEnvFlag + "={}", // an image has its own Java and its own address
	}
}

// Mesos is a running master with its agents. Its methods are not safe for
// concurrent use, except WorkDir and, without Options.ZooKeeper, Addr and URL.
type Mesos struct {
	workDir   string     // see WorkDir
	master    *process   // the whole Mesos, if agents is empty
	masters   []*process // those that ZooKeeper elects, including master; empty without Options.ZooKeeper
	agents    []*process
	reader    *url.Userinfo
	standby   *process // nil without Options.Standby
	numAgents int      // also counts the agents that run inside the master's process
	client    http.Client
}

const (
	startTimeout = 60 * time.Second
	closeTimeout = 30 * time.Second
)

// Start builds Mesos if necessary and runs it. It returns once all agents are
// active, after about 1 s. It waits until ctx ends, but at most a minute. After
// a failure, nothing is left running, and the error contains the end of the
// log.
func Start(ctx context.Context, options Options) (*Mesos, error) {
	p, err := Build(ctx)
	if err != nil {
		return nil, err
	}
	workDir, err := os.MkdirTemp("", "realmesos-")
	if err != nil {
		return nil, err
	}
	m := &Mesos{
		workDir:   workDir,
		numAgents: max(options.Agents, len(options.PerAgent), 1),
		reader:    options.Reader,
		client:    http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second},
	}
	if options.AnyUser {
		shared := &Programs{filepath.Join(workDir, "programs")}
		err = errors.Join(os.Chmod(workDir, 0o755), os.CopyFS(shared.dir, os.DirFS(p.dir)))
		p = shared
	}
	if err == nil {
		err = m.layOut(p, options)
	}
	if err == nil && options.Standby {
		m.standby, err = m.newProcess(p, "standby", "standby", options.Env, AgentOptions{}, m.Addr())
	}
	for _, proc := range m.processes() {
		if err == nil {
			err = proc.start()
		}
	}
	if err == nil {
		err = m.waitActive(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// layOut prepares the processes of the master and the agents, without starting them.
func (m *Mesos) layOut(p *Programs, options Options) (err error) {
	defaults := AgentOptions{Resources: options.Resources}
	if !options.Separate && options.ZooKeeper == "" {
		if len(options.PerAgent) > 0 {
			return fmt.Errorf("Options.PerAgent: %w", ErrNotSeparate)
		}
		m.master, err = m.newProcess(p, "local", "local", options.Env, defaults, "")
		return err
	}
	if options.ZooKeeper != "" {
		err = m.layOutElection(p, options)
	} else {
		m.master, err = m.newProcess(p, "master", "master", options.Env, defaults, "")
	}
	if err != nil {
		return err
	}
	master := cmp.Or(options.ZooKeeper, m.Addr())
	for i := range m.numAgents {
		agentOptions := defaults
		if i < len(options.PerAgent) {
			agentOptions = options.PerAgent[i]
			agentOptions.Resources = cmp.Or(agentOptions.Resources, options.Resources)
		}
		name := "agent-" + strconv.Itoa(i)
		agent, err := m.newProcess(p, "agent", name, slices.Concat(options.Env, agentOptions.Env), agentOptions, master)
		if err != nil {
			return err
		}
		m.agents = append(m.agents, agent)
	}
	return nil
}

// newProcess prepares a process with its own port, work directory and log. role selects the program, and name is used
// for the files. master is the leading master's address or a zk:// URL, and empty for a master that can lead.
func (m *Mesos) newProcess(p *Programs, role, name string, env []string, agent AgentOptions, master string) (*process, error) {
	reserved, err := netutil.ReservePort()
	if err != nil {
		return nil, err
	}
	work := filepath.Join(m.workDir, name)
	if err := os.MkdirAll(work, 0o755); err != nil {
		return nil, err
	}
	settings := []string{
		"LIBPROCESS_IP=127.0.0.1", "LIBPROCESS_PORT=" + reserved.String(),
		"LIBPROCESS_SSL_ENABLED=false", "LIBPROCESS_NUM_WORKER_THREADS=8",
		workEnv + "=" + m.workDir,
		"MESOS_WORK_DIR=" + work,
		"MESOS_NUM_SLAVES=" + strconv.Itoa(m.numAgents),
		"MESOS_HOSTNAME=" + cmp.Or(agent.Hostname, "127.0.0.1"),
		"MESOS_RESOURCES=" + cmp.Or(agent.Resources, DefaultResources),
		"MESOS_LAUNCHER_DIR=" + filepath.Join(p.dir, "libexec"),
		"MESOS_LAUNCHER=posix",
		"MESOS_ISOLATION=filesystem/posix,posix/cpu,posix/mem",
		"MESOS_SYSTEMD_ENABLE_SUPPORT=false",
		// Only root can run tasks as the framework's user.
		"MESOS_SWITCH_USER=" + strconv.FormatBool(os.Geteuid() == 0),
		"MESOS_HTTP_COMMAND_EXECUTOR=true",
		taskEnvFlag + "=" + taskEnv(slices.Concat(os.Environ(), env)),
		"MESOS_RECOVERY_TIMEOUT=2mins",
		"MESOS_EXECUTOR_REREGISTRATION_TIMEOUT=10secs", // on a busy machine, executors miss the default of 2 s
		"MESOS_FETCHER_CACHE_DIR=" + filepath.Join(work, "fetch"),
		"MESOS_APPC_STORE_DIR=" + filepath.Join(work, "store", "appc"),
		"MESOS_DOCKER_STORE_DIR=" + filepath.Join(work, "store", "docker"),
	}
	if agent.Attributes != "" {
		settings = append(settings, "MESOS_ATTRIBUTES="+agent.Attributes)
	}
	if master != "" {
		settings = append(settings, "MESOS_MASTER="+master)
	}
	return &process{port: reserved, Process: &devcluster.Process{
		Name: role, Args: []string{p.program(role)}, LogPath: filepath.Join(m.workDir, name+".log"), TailLines: 30,
		// For repeated names, the last value wins.
		Env: slices.Concat(os.Environ(), settings, env),
	}}, nil
}

// taskEnvFlag gives an agent the variables that its tasks start with.
const taskEnvFlag = "MESOS_EXECUTOR_ENVIRONMENT_VARIABLES"

// taskEnv returns the value of taskEnvFlag for an agent with this environment. Mesos passes none of that on by itself, so Spark
// would run on the machine's default Java, which may be too new for it.
func taskEnv(agentEnv []string) string {
	inherited := map[string]string{}
	for _, variable := range agentEnv {
		if name, value, _ := strings.Cut(variable, "="); name == "JAVA_HOME" || name == "SPARK_LOCAL_IP" {
			inherited[name] = value
		}
	}
	text, _ := json.Marshal(inherited) // can't fail: strings
	return string(text)
}

// processes returns all processes so far, the masters first.
func (m *Mesos) processes() []*process {
	masters := m.masters
	if len(masters) == 0 {
		masters = []*process{m.master}
	}
	all := slices.Concat(masters, m.agents, []*process{m.standby})
	return slices.DeleteFunc(all, func(p *process) bool { return p == nil })
}

// Addr returns the master's host:port, which RestartMaster does not change.
func (m *Mesos) Addr() string { return m.master.addr() }

// URL returns the master's http URL, without a path.
func (m *Mesos) URL() string { return "http://" + m.Addr() }

// StandbyURL returns the URL of the standby master. It requires
// Options.Standby.
func (m *Mesos) StandbyURL() string { return "http://" + m.standby.addr() }

// WorkDir returns the directory of the registry, the sandboxes and the logs:
// local.log, or master.log (master-0.log with Options.ZooKeeper), agent-0.log, agent-1.log and so on.
func (m *Mesos) WorkDir() string { return m.workDir }

// KillMaster kills the master with SIGKILL. Without Separate, this kills all of
// Mesos, except executors of frameworks that checkpoint.
func (m *Mesos) KillMaster() { m.master.kill() }

// RestartMaster restarts a killed master with its port and registry, and waits
// until all running agents are active again.
func (m *Mesos) RestartMaster(ctx context.Context) error {
	if err := m.master.start(); err != nil {
		return err
	}
	return m.waitActive(ctx)
}

// KillAgent kills agent i (starting at 0) with SIGKILL. Executors of frameworks
// that checkpoint keep running and wait for its return, at most 2 minutes.
func (m *Mesos) KillAgent(i int) error {
	agent, err := m.agent(i)
	if err == nil {
		agent.kill()
	}
	return err
}

// RestartAgent restarts a killed agent with its port and work directory, and
// waits until it is active again.
func (m *Mesos) RestartAgent(ctx context.Context, i int) error {
	agent, err := m.agent(i)
	if err != nil {
		return err
	}
	if err := agent.start(); err != nil {
		return err
	}
	return m.waitActive(ctx)
}

// PauseAgent suspends agent i, so that its master loses it while its executors keep running.
func (m *Mesos) PauseAgent(i int) error { return m.signalAgent(i, syscall.SIGSTOP) }

// ResumeAgent undoes PauseAgent.
func (m *Mesos) ResumeAgent(i int) error { return m.signalAgent(i, syscall.SIGCONT) }

func (m *Mesos) signalAgent(i int, signal syscall.Signal) error {
	agent, err := m.agent(i)
	if err != nil {
		return err
	}
	agent.paused = signal == syscall.SIGSTOP
	return agent.Signal(signal)
}

// agent returns the process of agent i, or ErrNotSeparate if the agents have no processes of their own.
func (m *Mesos) agent(i int) (*process, error) {
	if len(m.agents) == 0 {
		return nil, ErrNotSeparate
	}
	if i < 0 || i >= len(m.agents) {
		return nil, fmt.Errorf("realmesos: no agent %d among %d", i, len(m.agents))
	}
	return m.agents[i], nil
}

// Close kills the master, agents, executors and tasks, and removes the work
// directory. It may be called repeatedly.
func (m *Mesos) Close() error {
	for _, proc := range m.processes() {
		proc.kill()
		proc.port.Release()
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return errors.Join(killStragglers(ctx, m.workDir), os.RemoveAll(m.workDir))
}
