package backend

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/container"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Context holds the application's settings from its SparkContext.
type Context struct {
	// AppName is the name of the application; default `spark.app.name`. Required
	// in one of the two places.
	AppName string
	// User is the OS user of the executors, and SPARK_USER in their environment. In
	// a Config it defaults to the variable SPARK_USER, else to the user of this
	// process, and must be the same on all nodes.
	User string
	// SparkHome is Spark's directory on the agents, unless `spark.mesos.executor.home` or
	// `spark.executor.uri` says otherwise. Only Spark's own executors need it.
	SparkHome string
	// SparkVersion, such as "3.5.1", chooses the form of the executor's command
	// line. Empty: that of Spark 3.5. "2…": that of Spark 2.
	SparkVersion string
	// WebUIURL is the application's web UI, unless `spark.mesos.driver.webui.url` is set.
	WebUIURL string
	// ExecutorURI is the driver's own SPARK_EXECUTOR_URI.
	ExecutorURI string
	// PublicHost is the public host name of the scheduler (SPARK_PUBLIC_DNS). Default: the driver's
	// host.
	PublicHost string
	// DriverURL is the address that executors connect to, such as
	// spark://CoarseGrainedScheduler@host:port. Default: built from `spark.driver.host` and
	// `spark.driver.port`.
	DriverURL string
	// Conf holds the spark.* properties.
	Conf map[string]string
	// TaskExecutor is a jar with the class TaskExecutorClass, which fine-grained mode uses instead
	// of Spark's executor for Mesos. It needs no libmesos, and gets the properties with its tasks; see
	// mesosutil.WriteFile. Optional.
	TaskExecutor []byte
	// TaskUser replaces User for new executors. Unlike User, it also applies if Mesos already knows the framework under
	// another user. The Docker containerizer ignores both. Optional.
	TaskUser string
}

// DefaultFailoverTimeout is how long Mesos keeps the executors while no node is subscribed, unless
// `spark.mesos.driver.failoverTimeout` is set. Spark's own default is 0, which would end all executors
// whenever the leader changes.
const DefaultFailoverTimeout = 10 * time.Minute

const maxDriverURL = 1024 // bytes

// MaxAgentFailures is the number of failed executors after which an agent is excluded.
const MaxAgentFailures = 2

// Settings are an application's parsed properties at the time it started. ParseSettings creates them;
// they never change.
type Settings struct {
	AppName, User string
	DriverURL     string // of the CoarseGrainedScheduler endpoint

	CoresMax      int64 // `spark.cores.max` as set; 0 if unset
	MaxCores      int64 // CoresMax as a multiple of MinCores
	ExecutorCores int64 // 0: all that an offer has
	MinCores      int64
	MaxGPUs       int64 // 0: no limit for executors that ask for a number
	ExecutorGPUs  int64 // 0: all that an offer has, up to MaxGPUs
	ExtraCores    int64
	HeapMiB       int64
	MemoryMiB     int64 // heap and overhead
	Ports         []uint64
	Constraints   mesosutil.Constraints
	Refuse        mesosutil.RefuseDurations

	DynamicAllocation  bool
	InitialTotal       int64
	LocalityWait       time.Duration
	MinRegisteredRatio float64
	ShutdownTimeout    time.Duration
	ExcludeFor         time.Duration // 0: for good

	ShuffleService   bool
	ShufflePort      int64
	ShuffleTimeout   time.Duration
	ShuffleHeartbeat time.Duration
	TokenRatio       float64       // fraction of their lifetime after which delegation tokens are renewed
	TokenRetry       time.Duration // wait after a failure to renew them

	// These apply only to fine-grained mode, and are zero otherwise.
	TaskCPUs           int64   // rounded up: from Spark 4.3 on, it can be a fraction
	AgentExecutorCores float64 // of the Mesos executor on each agent, in addition to those of its tasks
	DefaultParallelism int64

	Framework scheduler.Framework // ID is the one to register with, if set

	taskCPUs  float64 // exact, and in both modes
	leastCPUs float64 // that an offer must have for a fine-grained scheduler to see it

	migrates bool // decommissioned executors move their data to others

	context   Context
	conf      sparkconf.Conf
	labels    []mesos.Label
	container mesosutil.Container
	secrets   mesosutil.SecretSettings
	cache     bool
	custom    []amount // resources of an executor
	fineData  []byte
}

// mode is an application's scheduling mode.
type mode int

const (
	coarseGrained mode = iota
	fineGrained
)

// ParseSettings reads the properties of an application in coarse-grained mode. The error joins one
// *InvalidError for each invalid property.
func ParseSettings(sc Context) (*Settings, error) {
	s, err := parseSettings(sc, coarseGrained)
	if err != nil {
		return nil, err
	}
	if err := s.checkContainer(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Settings) checkContainer() error {
	return invalid(container.Check(s.container, s.secrets), "")
}

// parseSettings reads the properties of an application that runs Spark's executors.
func parseSettings(sc Context, m mode) (*Settings, error) {
	s, err := readSettings(sc, m)
	if err != nil {
		return nil, err
	}
	// Detect problems with the command now, rather than at the first offer. The archive's script cannot
	// cause any, and would take most of the time.
	if m == fineGrained {
		_, err = s.AgentExecutor(AgentExecutorSpec{AppID: "app", ExecutorID: "agent", Host: "host"})
	} else {
		_, err = s.command(ExecutorSpec{AppID: "app", ExecutorID: "0", Host: "host", Cores: 1}, noArchive)
	}
	if err != nil {
		return nil, errors.Join(invalid(err, "command"))
	}
	return s, nil
}

// readSettings reads the properties of an application with any kind of executor.
func readSettings(sc Context, m mode) (*Settings, error) {
	r := newReader(sparkconf.New(sc.Conf))
	s := &Settings{context: sc, conf: r.Conf, User: sc.User}
	s.AppName = cmp.Or(sc.AppName, sparkconf.AppName.Get(r.Conf))
	if s.AppName == "" {
		r.wrong(sparkconf.AppName.Name, "the application needs a name")
	}
	r.cores(s)
	r.memory(s)
	r.dynamic(s)
	r.offers(s)
	r.shuffle(s)
	r.tokens(s)
	r.framework(s)
	s.Framework.Checkpoint = r.checkpoint(m)
	s.migrates = m == coarseGrained && migrates(r.Conf)
	r.task(s)
	if m == fineGrained {
		r.fine(s)
	}
	if err := r.err(); err != nil {
		return nil, err
	}
	return s, nil
}

// reader fills in Settings, and reports invalid properties as *InvalidError.
type reader struct{ sparkconf.Reader }

func newReader(conf sparkconf.Conf) *reader {
	return &reader{sparkconf.Reader{Conf: conf}}
}

func (r *reader) err() error {
	errs := make([]error, len(r.Errors))
	for i, err := range r.Errors {
		errs[i] = invalid(err, "")
	}
	return errors.Join(errs...)
}

// note records a parser's error. It is attributed to key unless it names its own.
func (r *reader) note(err error, key string) { r.Note(invalid(err, key)) }

func (r *reader) wrong(key, reason string) {
	r.Note(&InvalidError{Key: key, Value: r.Conf.Text(key, ""), Reason: reason})
}

func (r *reader) cores(s *Settings) {
	s.ExecutorCores = r.Int(sparkconf.ExecutorCores)
	s.MinCores = max(s.ExecutorCores, 1)
	s.MaxCores = math.MaxInt32
	if sparkconf.CoresMax.IsSet(r.Conf) {
		s.CoresMax = r.Int(sparkconf.CoresMax)
		s.MaxCores = s.CoresMax
	}
	s.MaxCores -= s.MaxCores % s.MinCores
	s.MaxGPUs = r.Int(sparkconf.MaxGPUs)
	r.resources(s)
	s.ExtraCores = r.Int(sparkconf.ExtraCores)
}

func (r *reader) memory(s *Settings) {
	bytes, err := sparkconf.ExecutorMemory.Get(r.Conf)
	if s.HeapMiB = sparkconf.MiB(bytes); err != nil || s.HeapMiB < 1 || s.HeapMiB > math.MaxInt32 {
		r.wrong(sparkconf.ExecutorMemory.Name, "must be a memory size of at least 1 MiB, such as 2g")
		return
	}
	s.MemoryMiB = r.containerMiB(s.HeapMiB)
}

// containerMiB adds the overhead to an executor's heap.
func (r *reader) containerMiB(heap int64) int64 {
	factor := r.Double(sparkconf.ExecutorOverheadFactor)
	if factor <= 0 || factor > 1e6 {
		r.wrong(sparkconf.ExecutorOverheadFactor.Name, "must be a number above 0")
	}
	var explicit *int64
	if sparkconf.MesosExecutorOverhead.IsSet(r.Conf) {
		explicit = new(r.Int(sparkconf.MesosExecutorOverhead))
	}
	return mesosutil.ContainerMemoryMiB(heap, explicit, factor)
}

func (r *reader) dynamic(s *Settings) {
	s.DynamicAllocation = r.Bool(sparkconf.DynamicAllocation)
	switch {
	case s.DynamicAllocation: // Spark requests the initial executors itself
	case sparkconf.ExecutorInstances.IsSet(r.Conf):
		s.InitialTotal = r.Int(sparkconf.ExecutorInstances)
	default:
		s.InitialTotal = fsm.Unlimited
	}
	s.taskCPUs, _ = taskCPUs(r.Conf) // in coarse-grained mode, only estimates depend on it
	s.LocalityWait = r.Time(sparkconf.LocalityWait)
	s.MinRegisteredRatio = min(r.Double(sparkconf.MinRegisteredRatio), 1)
	shutdown := sparkconf.ShutdownTimeout
	if strings.HasPrefix(strings.TrimSpace(shutdown.Raw(r.Conf)), "-") {
		r.wrong(shutdown.Name, shutdown.Name+" must be >= 0")
		return
	}
	s.ShutdownTimeout = r.Time(shutdown)
}

func (r *reader) offers(s *Settings) {
	var err error
	s.Constraints, err = mesosutil.ParseConstraints(sparkconf.ExecutorConstraints.Get(r.Conf))
	r.note(err, sparkconf.ExecutorConstraints.Name)
	s.Refuse.Offer = r.Time(sparkconf.RejectOffer)
	s.Refuse.UnmetConstraints = r.TimeOr(sparkconf.RejectOfferUnmetConstraints, s.Refuse.Offer)
	s.Refuse.ReachedMaxCores = r.TimeOr(sparkconf.RejectOfferAtMaxCores, s.Refuse.Offer)
	s.Ports, err = mesosutil.WantedPorts(r.Conf.Lookup, mesosutil.ManagedPortKeys()...)
	r.note(err, "")
	s.ExcludeFor = r.TimeOr(sparkconf.ExcludeTimeout, r.Time(sparkconf.BlacklistTimeout))
}

func (r *reader) shuffle(s *Settings) {
	s.ShuffleService = r.Bool(sparkconf.ShuffleService)
	s.ShufflePort = r.Int(sparkconf.ShufflePort)
	s.ShuffleTimeout = r.TimeOr(sparkconf.BlockManagerTimeout, r.Time(sparkconf.NetworkTimeout))
	s.ShuffleHeartbeat = r.Time(sparkconf.HeartbeatInterval)
}

func (r *reader) tokens(s *Settings) {
	if s.TokenRatio = r.Double(sparkconf.TokenRenewalRatio); s.TokenRatio <= 0 || s.TokenRatio > 1 {
		r.wrong(sparkconf.TokenRenewalRatio.Name, "must be greater than 0 and at most 1")
	}
	s.TokenRetry = r.Time(sparkconf.TokenRetryWait)
}

// driver sets s.DriverURL, and returns the driver's host.
func (r *reader) driver(s *Settings) string {
	host := sparkconf.DriverHost.Get(r.Conf)
	s.DriverURL = fmt.Sprintf("spark://CoarseGrainedScheduler@%s:%s", sparkconf.Host(host), sparkconf.DriverPort.Get(r.Conf))
	if s.context.DriverURL == "" {
		return host
	}
	s.DriverURL = s.context.DriverURL
	named, err := driverHost(s.DriverURL)
	r.note(err, "DriverURL")
	return cmp.Or(host, named)
}

// driverHost returns the host in a driver's URL, which it parses as Spark's executors do
// (RpcEndpointAddress).
func driverHost(text string) (string, error) {
	const form = "must have the form spark://NAME@HOST:PORT"
	u, err := url.Parse(text)
	if err != nil || len(text) > maxDriverURL {
		return "", &InvalidError{Key: "DriverURL", Reason: form}
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	_, password := u.User.Password()
	if err != nil || port == 0 || u.Scheme != "spark" || u.Hostname() == "" || u.User.Username() == "" || password ||
		u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", &InvalidError{Key: "DriverURL", Reason: form}
	}
	return u.Hostname(), nil
}

func (r *reader) framework(s *Settings) {
	host := r.driver(s)
	failover, err := sparkconf.DriverFailoverTimeout.GetOr(r.Conf, DefaultFailoverTimeout.Seconds())
	r.Note(err)
	if failover < 0 || failover > 1e9 {
		r.wrong(sparkconf.DriverFailoverTimeout.Name, "must be a number of seconds from 0 to 1000000000")
	}
	s.Framework = scheduler.Framework{
		User: s.User, Name: s.AppName, Hostname: cmp.Or(s.context.PublicHost, host),
		WebUIURL:        sparkconf.DriverWebUIURL.GetOr(r.Conf, s.context.WebUIURL),
		ID:              sparkconf.FrameworkID.Get(r.Conf),
		FailoverTimeout: time.Duration(failover * float64(time.Second)), GPUs: s.MaxGPUs > 0 || s.ExecutorGPUs > 0,
	}
	if role := sparkconf.Role.Raw(r.Conf); role != "" {
		role, err := mesosutil.ResolveRole(role)
		r.note(err, sparkconf.Role.Name)
		s.Framework.Roles = []string{role}
	}
}

func (r *reader) task(s *Settings) {
	var err error
	s.labels, err = mesosutil.ParseLabels(sparkconf.TaskLabels.Get(r.Conf))
	r.note(err, sparkconf.TaskLabels.Name)
	s.container, err = mesosutil.ParseContainer(r.Conf.Lookup)
	r.note(err, "")
	s.Ports = container.WithHostPorts(s.Ports, s.container)
	s.secrets, err = mesosutil.ParseSecrets(r.Conf.Lookup, "executor")
	r.note(err, "")
	s.cache = r.Bool(sparkconf.FetcherCache)
}

// resources reads the amounts in spark.executor.resource.*. Executors find the addresses
// with Spark's discovery script.
func (r *reader) resources(s *Settings) {
	all := sparkconf.ExecutorResources.Get(r.Conf)
	for _, suffix := range slices.Sorted(maps.Keys(all)) {
		name, isAmount := strings.CutSuffix(suffix, ".amount")
		if !isAmount {
			continue
		}
		key := sparkconf.ExecutorResources.Name + suffix
		switch n := r.NamedInt(key, 0, 0, math.MaxInt32); {
		case n <= 0:
		case name == sparkGPU:
			s.ExecutorGPUs = n
			if s.MaxGPUs > 0 && n > s.MaxGPUs {
				r.wrong(key, fmt.Sprintf("no executor can ever start under spark.mesos.gpus.max=%d", s.MaxGPUs))
			}
		case !customName(name):
			r.wrong(key, "this is not a valid custom resource; for built-in resources, "+
				"use spark.executor.cores, spark.executor.memory, "+sparkconf.ExecutorResources.Name+"gpu.amount or a port")
		default:
			s.custom = append(s.custom, amount{name, n})
		}
	}
}

// checkpoint reports whether a new application asks Mesos to keep its executors while their agent restarts.
// Fine-grained ones must opt in, because their own executor has to subscribe to the agent again.
func (r *reader) checkpoint(m mode) bool {
	return r.Bool(sparkconf.Checkpoint) && (m == coarseGrained || sparkconf.Checkpoint.IsSet(r.Conf))
}

const minCPUs = 0.001 // the smallest amount that Mesos counts

// taskCPUs returns the cores of a task, or the default if the property is invalid.
func taskCPUs(conf sparkconf.Conf) (cpus float64, valid bool) {
	if cpus, err := sparkconf.TaskCPUs.Get(conf); err == nil && cpus >= minCPUs && cpus <= math.MaxInt32 {
		return cpus, true
	}
	return sparkconf.TaskCPUs.DefaultValue(), false
}
