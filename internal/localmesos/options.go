package localmesos

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// Options configure a Mesos. The zero value starts one agent on a free loopback
// port, with timeouts suitable for tests. Durations of zero mean the default.
type Options struct {
	// Addr is the host:port of the first master; port 0 selects a free one.
	// Default "127.0.0.1:0".
	Addr string
	// Standbys are the addresses of additional masters. They redirect to the
	// leader (307) until [Mesos.FailoverTo] makes one of them the leader.
	Standbys []string

	// Agents is the number of agents. Default: one for each of AgentOptions, or 1. At most 1000, or 100,000 if Simulated.
	Agents int
	// Resources of each agent in the syntax of Mesos' flag, for example
	// "cpus:4;mem:4096;disk:8192;ports:[31000-31999];cpus(eng):2". Memory and
	// disk are in MiB. Default: 4 CPUs, 4 GiB of memory, 8 GiB of disk, and
	// 1000 ports that differ between agents, because all agents share one host.
	Resources string
	// Attributes of each agent, for example "rack:a;os:centos;level:3".
	Attributes string
	// AgentOptions override settings of individual agents, by position.
	AgentOptions []AgentOptions

	// Simulated makes tasks run without a process: they stay RUNNING until they are killed, so one machine can
	// hold a hundred thousand of them.
	Simulated bool
	// Program runs in place of every process, and returns its exit code. With an in-memory Network, this lets the
	// whole cluster run in virtual time, because it then needs neither processes nor sockets. Optional.
	Program func(*Process) int
	// Network is where masters and agents listen, and agents download files. Default: TCP.
	Network Network
	// WorkDir contains the sandboxes. Default: a temporary directory that Close
	// removes.
	WorkDir string

	// FetchCAFile has the CAs that agents trust when they fetch over HTTPS. It is read for each file. Default: those of the system.
	FetchCAFile string

	// HeartbeatInterval is the time between HEARTBEAT events. Default 15 s.
	HeartbeatInterval time.Duration
	// AllocationInterval is the minimum time between two rounds of offers. A
	// round happens only after a change. Default 20 ms.
	AllocationInterval time.Duration
	// UpdateRetry is the time before an unacknowledged update is repeated. It
	// doubles with each attempt, up to 10 minutes. Default 10 s.
	UpdateRetry time.Duration
	// KillGracePeriod is the time between SIGTERM and SIGKILL if neither the
	// task nor the KILL call has a policy. Default 3 s.
	KillGracePeriod time.Duration
	// ExecutorRegistrationTimeout is the time from an executor's launch to its
	// SUBSCRIBE. Default 1 min.
	ExecutorRegistrationTimeout time.Duration
	// ExecutorReregistrationTimeout is how long a restarted agent waits for its
	// executors, which get it as MESOS_SUBSCRIPTION_BACKOFF_MAX. Default 2 s.
	ExecutorReregistrationTimeout time.Duration
	// RecoveryTimeout is how long executors should wait for their agent to
	// return. Default 15 min.
	RecoveryTimeout time.Duration
	// AuthenticateExecutors gives each executor a token in its environment,
	// without which the executor API responds with 401. A real agent derives
	// its tokens from a secret key; these are random.
	AuthenticateExecutors bool

	// Credentials, if not empty, maps the principals that may use this Mesos to their secrets for HTTP basic
	// authentication. It also turns on executor authentication.
	Credentials map[string]string
	// Logger receives the logs of masters and agents. If it is nil, they are discarded.
	Logger *slog.Logger
}

// Network carries the connections of a Mesos in place of TCP. It has the methods of a raftstore.Transport, and its
// addresses are host:port.
type Network interface {
	netutil.Dialer
	Listen(addr string) (net.Listener, error)
}

// AgentOptions override [Options] for one agent. Empty fields have no effect.
type AgentOptions struct {
	Resources  string
	Attributes string
	// Hostname that frameworks see. Default: the host of Options.Addr.
	Hostname string
	// MissingUsers are Unix users that the agent pretends not to have.
	MissingUsers []string
}

// Limits and timeouts that Options cannot change.
const (
	maxAgents             = 1000
	maxSimulatedAgents    = 100_000
	maxUpdateRetry        = 10 * time.Minute // the longest backoff of a status update
	defaultRefuseDuration = 5 * time.Second  // applies to a filter without a valid refuse_seconds
	maxRefuseDuration     = 365 * 24 * time.Hour
	maxCallBytes          = mesossize.MaxCall
	maxStreamEvents       = 100_000 // a scheduler that lags further behind is disconnected
	maxCompletedTasks     = 1000    // completed tasks kept per framework and per agent

	maxCompletedFrameworks = 50 // removed frameworks that a master remembers

	maxCompletedExecutorTasks = 200 // completed tasks kept per executor
	maxCompletedExecutors     = 150 // ended executors kept per agent

	fetchTimeout              = 10 * time.Minute // for all URIs of a task
	executorShutdownGrace     = 5 * time.Second  // between SHUTDOWN and SIGKILL, unless the ExecutorInfo sets one
	executorHeartbeatInterval = 30 * time.Minute
)

// withDefaults validates o, and returns a copy with its defaults filled in.
func (o Options) withDefaults() (Options, error) {
	o.Addr = cmp.Or(o.Addr, "127.0.0.1:0")
	if _, _, err := net.SplitHostPort(o.Addr); err != nil {
		return o, fmt.Errorf("localmesos: address %q is not host:port: %w", o.Addr, err)
	}
	o.Agents = cmp.Or(o.Agents, max(1, len(o.AgentOptions)))
	limit := maxAgents
	if o.Simulated {
		limit = maxSimulatedAgents
	}
	if o.Agents < 0 || o.Agents > limit {
		return o, fmt.Errorf("localmesos: %d agents: want 1 to %d", o.Agents, limit)
	}
	if len(o.AgentOptions) > o.Agents {
		return o, fmt.Errorf("localmesos: options for %d agents, but only %d agents", len(o.AgentOptions), o.Agents)
	}
	for _, d := range []struct {
		field *time.Duration
		value time.Duration // the default
	}{
		{&o.HeartbeatInterval, 15 * time.Second},
		{&o.AllocationInterval, 20 * time.Millisecond},
		{&o.UpdateRetry, 10 * time.Second},
		{&o.KillGracePeriod, 3 * time.Second},
		{&o.ExecutorRegistrationTimeout, time.Minute},
		{&o.ExecutorReregistrationTimeout, 2 * time.Second},
		{&o.RecoveryTimeout, 15 * time.Minute},
	} {
		*d.field = cmp.Or(*d.field, d.value)
		if *d.field < 0 {
			return o, fmt.Errorf("localmesos: negative duration %s", *d.field)
		}
	}
	o.AuthenticateExecutors = o.AuthenticateExecutors || len(o.Credentials) > 0
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o, nil
}

// agentSpec returns the configuration of the agent at index i, with its AgentOptions applied.
func (o Options) agentSpec(i int) (hostname string, total mesos.Resources, attributes []mesos.Attribute, err error) {
	var override AgentOptions
	if i < len(o.AgentOptions) {
		override = o.AgentOptions[i]
	}
	text := cmp.Or(override.Resources, o.Resources)
	if text == "" {
		// Give each agent its own 1000 ports. The ranges repeat after 34 agents, so that they stay below 65535.
		first := 31000 + 1000*(i%34)
		text = fmt.Sprintf("cpus:4;mem:4096;disk:8192;ports:[%d-%d]", first, first+999)
	}
	if total, err = parseResources(text); err != nil {
		return "", nil, nil, err
	}
	if attributes, err = parseAttributes(cmp.Or(override.Attributes, o.Attributes)); err != nil {
		return "", nil, nil, err
	}
	host, _, _ := net.SplitHostPort(o.Addr)
	return cmp.Or(override.Hostname, host, "127.0.0.1"), total, attributes, nil
}

// WithShortIntervals returns o with its unset intervals set to short values, so that failure tests run quickly.
func (o Options) WithShortIntervals() Options {
	o.HeartbeatInterval = cmp.Or(o.HeartbeatInterval, 500*time.Millisecond)
	o.UpdateRetry = cmp.Or(o.UpdateRetry, 100*time.Millisecond)
	o.AllocationInterval = cmp.Or(o.AllocationInterval, 5*time.Millisecond)
	o.KillGracePeriod = cmp.Or(o.KillGracePeriod, time.Second)
	return o
}
