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
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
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
	// TaskExecutor is the compressed jar from sparkplugin.TaskExecutor, which fine-grained mode runs instead
	// of Spark's executor for Mesos. It needs no libmesos, and gets the properties with its tasks. The jar
	// is sent in the executor's command; see mesosutil.WriteFile. Optional.
	TaskExecutor []byte
	// TaskUser replaces User for new executors. Unlike User, it also applies if Mesos already knows the framework under
	// another user. The Docker containerizer ignores both; see Confine. Optional.
	TaskUser string
	// Confine returns the command and the container that a new executor gets instead of these, which it must not modify.
	// If it returns an error, the executor is not launched. Optional.
	Confine func(*mesos.CommandInfo, *mesos.ContainerInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error)
	// PrivateFiles makes the commands of Spark's executors set the umask 027, so that users outside the executors' group cannot
	// read their files. It also turns off the fetcher's cache, which all users can read.
	PrivateFiles bool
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
	AppName, user string
	driverURL     string // the URL of the CoarseGrainedScheduler endpoint

	CoresMax      int64 // `spark.cores.max` as set; 0 if unset
	maxCores      int64 // CoresMax as a multiple of MinCores
	executorCores int64 // 0: all that an offer has
	MinCores      int64 // executorCores, but at least 1
	MaxGPUs       int64 // 0: no limit for executors that ask for a number
	ExecutorGPUs  int64 // 0: all that an offer has, up to MaxGPUs
	extraCores    int64 // reported to Spark for each executor, but not taken from Mesos
	HeapMiB       int64
	MemoryMiB     int64    // heap and overhead
	Ports         []uint64 // that an offer must have
	Constraints   mesosutil.Constraints
	refuse        mesosutil.RefuseDurations // how long Mesos withholds declined offers

	dynamicAllocation  bool
	InitialTotal       int64         // the number of executors until RequestTotalExecutors is called
	localityWait       time.Duration // how long executors wait for a preferred host
	minRegisteredRatio float64
	shutdownTimeout    time.Duration // how long a stopped application waits for its executors to end
	ExcludeFor         time.Duration // how long an agent is excluded after failures; 0: for good

	shuffleService   bool
	shufflePort      int64
	shuffleTimeout   time.Duration
	shuffleHeartbeat time.Duration
	tokenRatio       float64       // fraction of their lifetime after which delegation tokens are renewed
	tokenRetry       time.Duration // wait after a failure to renew them

	// These apply only to fine-grained mode, and are zero otherwise.
	TaskCPUs           int64   // rounded up: from Spark 4.3 on, it can be a fraction
	AgentExecutorCores float64 // cores for the Mesos executor on each agent, besides its tasks' cores
	defaultParallelism int64

	Framework scheduler.Framework // ID is the one to register with, if set

	taskCPUs     float64 // spark.task.cpus without rounding; set in both modes
	minOfferCPUs float64 // the minimum that an offer must have for a fine-grained scheduler to see it

	migratesData bool // decommissioned executors move their data to others

	context         Context
	conf            sparkconf.Conf
	labels          []mesos.Label // set on each Mesos task
	container       mesosutil.Container
	secrets         mesosutil.SecretSettings
	fetcherCache    bool     // Mesos may cache the files that it fetches
	customResources []amount // needed by an executor of the default profile
	executorData    []byte   // the properties, encoded for Spark's own fine-grained executor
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

// checkContainer returns an *InvalidError if the container and the secrets could not work together on an agent.
func (s *Settings) checkContainer() error {
	return toInvalidError(spark.CheckContainer(s.container, s.secrets), "")
}

// parseSettings reads the properties of an application that runs Spark's executors, and checks that their command can
// be built.
func parseSettings(sc Context, m mode) (*Settings, error) {
	s, err := readSettings(sc, m)
	if err != nil {
		return nil, err
	}
	// Build a sample command, so that problems show now rather than at the first offer. The script for the class data
	// archive is left out, because it cannot cause any and would take most of the time.
	if m == fineGrained {
		_, err = s.AgentExecutor(AgentExecutorSpec{AppID: "app", ExecutorID: "agent", Host: "host"})
	} else {
		_, err = s.command(ExecutorSpec{AppID: "app", ExecutorID: "0", Host: "host", Cores: 1}, noArchive)
	}
	if err != nil {
		return nil, errors.Join(toInvalidError(err, "command"))
	}
	return s, nil
}

// readSettings reads the properties of an application with any kind of executor.
func readSettings(sc Context, m mode) (*Settings, error) {
	r := newSettingsReader(sparkconf.New(sc.Conf))
	s := &Settings{context: sc, conf: r.Conf, user: sc.User}
	s.AppName = cmp.Or(sc.AppName, sparkconf.AppName.Get(r.Conf))
	if s.AppName == "" {
		r.reject(sparkconf.AppName.Name, "the application needs a name")
	}
	// The order matters: readFramework needs the GPUs from readCores, readTask adds to the ports from readOffers, and
	// readFine builds on the rest.
	r.readCores(s)
	r.readMemory(s)
	r.readScheduling(s)
	r.readOffers(s)
	r.readShuffle(s)
	r.readTokens(s)
	r.readFramework(s)
	s.Framework.Checkpoint = r.readCheckpoint(m)
	s.migratesData = m == coarseGrained && migratesData(r.Conf)
	r.readTask(s)
	if m == fineGrained {
		r.readFine(s)
	}
	if err := r.err(); err != nil {
		return nil, err
	}
	return s, nil
}

// settingsReader fills in Settings, one group of properties at a time. It collects errors instead of stopping at the
// first, so that the user learns of all invalid properties at once.
type settingsReader struct{ sparkconf.Reader }

func newSettingsReader(conf sparkconf.Conf) *settingsReader {
	return &settingsReader{sparkconf.Reader{Conf: conf}}
}

// err joins an *InvalidError for each invalid property so far, and returns nil if there is none.
func (r *settingsReader) err() error {
	errs := make([]error, len(r.Errors))
	for i, err := range r.Errors {
		errs[i] = toInvalidError(err, "")
	}
	return errors.Join(errs...)
}

// record adds a parser's error, unless that is nil. The error is attributed to key unless it names a property itself.
func (r *settingsReader) record(err error, key string) { r.Note(toInvalidError(err, key)) }

// reject adds an error for the value of a property.
func (r *settingsReader) reject(key, reason string) {
	r.Note(&InvalidError{Key: key, Value: r.Conf.Text(key, ""), Reason: reason})
}

// readCores reads the cores, GPUs and custom resources of an executor, and the application's limits for them.
func (r *settingsReader) readCores(s *Settings) {
	s.executorCores = r.Int(sparkconf.ExecutorCores)
	s.MinCores = max(s.executorCores, 1)
	s.maxCores = math.MaxInt32
	if sparkconf.CoresMax.IsSet(r.Conf) {
		s.CoresMax = r.Int(sparkconf.CoresMax)
		s.maxCores = s.CoresMax
	}
	s.maxCores -= s.maxCores % s.MinCores
	s.MaxGPUs = r.Int(sparkconf.MaxGPUs)
	r.readResources(s)
	s.extraCores = r.Int(sparkconf.ExtraCores)
}

// readMemory reads an executor's heap size, and computes the memory of its container.
func (r *settingsReader) readMemory(s *Settings) {
	heapBytes, err := sparkconf.ExecutorMemory.Get(r.Conf)
	s.HeapMiB = sparkconf.MiB(heapBytes)
	if err != nil || s.HeapMiB < 1 || s.HeapMiB > math.MaxInt32 {
		r.reject(sparkconf.ExecutorMemory.Name, "must be a memory size of at least 1 MiB, such as 2g")
		return
	}
	s.MemoryMiB = r.containerMiB(s.HeapMiB)
}

// containerMiB returns the memory of an executor's container: heapMiB plus the overhead.
func (r *settingsReader) containerMiB(heapMiB int64) int64 {
	factor := r.Double(sparkconf.ExecutorOverheadFactor)
	if factor <= 0 || factor > 1e6 {
		r.reject(sparkconf.ExecutorOverheadFactor.Name, "must be a number above 0")
	}
	var overheadMiB *int64
	if sparkconf.MesosExecutorOverhead.IsSet(r.Conf) {
		overheadMiB = new(r.Int(sparkconf.MesosExecutorOverhead))
	}
	return mesosutil.ContainerMemoryMiB(heapMiB, overheadMiB, factor)
}

// readScheduling reads how many executors the application starts with, and how long it waits for them to be placed, to
// register and to shut down.
func (r *settingsReader) readScheduling(s *Settings) {
	s.dynamicAllocation = r.Bool(sparkconf.DynamicAllocation)
	switch {
	case s.dynamicAllocation: // Spark requests the initial executors itself
	case sparkconf.ExecutorInstances.IsSet(r.Conf):
		s.InitialTotal = r.Int(sparkconf.ExecutorInstances)
	default:
		s.InitialTotal = fsm.Unlimited
	}
	s.taskCPUs, _ = taskCPUs(r.Conf) // in coarse-grained mode, only estimates depend on it
	s.localityWait = r.Time(sparkconf.LocalityWait)
	s.minRegisteredRatio = min(r.Double(sparkconf.MinRegisteredRatio), 1)
	shutdown := sparkconf.ShutdownTimeout
	if strings.HasPrefix(strings.TrimSpace(shutdown.Raw(r.Conf)), "-") {
		r.reject(shutdown.Name, shutdown.Name+" must be >= 0")
		return
	}
	s.shutdownTimeout = r.Time(shutdown)
}

// readOffers reads which offers an executor can use, and for how long the others are refused.
func (r *settingsReader) readOffers(s *Settings) {
	var err error
	s.Constraints, err = mesosutil.ParseConstraints(sparkconf.ExecutorConstraints.Get(r.Conf))
	r.record(err, sparkconf.ExecutorConstraints.Name)
	s.refuse.Offer = r.Time(sparkconf.RejectOffer)
	s.refuse.UnmetConstraints = r.TimeOr(sparkconf.RejectOfferUnmetConstraints, s.refuse.Offer)
	s.refuse.ReachedMaxCores = r.TimeOr(sparkconf.RejectOfferAtMaxCores, s.refuse.Offer)
	s.Ports, err = mesosutil.WantedPorts(r.Conf.Lookup, mesosutil.ManagedPortKeys()...)
	r.record(err, "")
	s.ExcludeFor = r.TimeOr(sparkconf.ExcludeTimeout, r.Time(sparkconf.BlacklistTimeout))
}

// readShuffle reads how the application registers with external shuffle services.
func (r *settingsReader) readShuffle(s *Settings) {
	s.shuffleService = r.Bool(sparkconf.ShuffleService)
	s.shufflePort = r.Int(sparkconf.ShufflePort)
	s.shuffleTimeout = r.TimeOr(sparkconf.BlockManagerTimeout, r.Time(sparkconf.NetworkTimeout))
	s.shuffleHeartbeat = r.Time(sparkconf.HeartbeatInterval)
}

// readTokens reads when delegation tokens are renewed.
func (r *settingsReader) readTokens(s *Settings) {
	if s.tokenRatio = r.Double(sparkconf.TokenRenewalRatio); s.tokenRatio <= 0 || s.tokenRatio > 1 {
		r.reject(sparkconf.TokenRenewalRatio.Name, "must be greater than 0 and at most 1")
	}
	s.tokenRetry = r.Time(sparkconf.TokenRetryWait)
}

// readDriver sets s.driverURL, and returns the driver's host.
func (r *settingsReader) readDriver(s *Settings) string {
	host := sparkconf.DriverHost.Get(r.Conf)
	s.driverURL = fmt.Sprintf("spark://CoarseGrainedScheduler@%s:%s", sparkconf.Host(host), sparkconf.DriverPort.Get(r.Conf))
	if s.context.DriverURL == "" {
		return host
	}
	s.driverURL = s.context.DriverURL
	urlHost, err := driverHost(s.driverURL)
	r.record(err, "DriverURL")
	return cmp.Or(host, urlHost)
}

// driverHost returns the host in a driver's URL. It accepts the URLs that Spark's executors accept
// (RpcEndpointAddress).
func driverHost(text string) (string, error) {
	const form = "must have the form spark://NAME@HOST:PORT"
	u, err := url.Parse(text)
	if err != nil || len(text) > maxDriverURL {
		return "", &InvalidError{Key: "DriverURL", Reason: form}
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	_, hasPassword := u.User.Password()
	if err != nil || port == 0 || u.Scheme != "spark" || u.Hostname() == "" || u.User.Username() == "" || hasPassword ||
		u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", &InvalidError{Key: "DriverURL", Reason: form}
	}
	return u.Hostname(), nil
}

// readFramework reads the driver's address, and what the application tells Mesos when it subscribes.
func (r *settingsReader) readFramework(s *Settings) {
	host := r.readDriver(s)
	failoverSeconds, err := sparkconf.DriverFailoverTimeout.GetOr(r.Conf, DefaultFailoverTimeout.Seconds())
	r.Note(err)
	if failoverSeconds < 0 || failoverSeconds > 1e9 {
		r.reject(sparkconf.DriverFailoverTimeout.Name, "must be a number of seconds from 0 to 1000000000")
	}
	s.Framework = scheduler.Framework{
		User: s.user, Name: s.AppName, Hostname: cmp.Or(s.context.PublicHost, host),
		WebUIURL:        sparkconf.DriverWebUIURL.GetOr(r.Conf, s.context.WebUIURL),
		ID:              sparkconf.FrameworkID.Get(r.Conf),
		FailoverTimeout: time.Duration(failoverSeconds * float64(time.Second)), GPUs: s.MaxGPUs > 0 || s.ExecutorGPUs > 0,
	}
	if role := sparkconf.Role.Raw(r.Conf); role != "" {
		role, err := mesosutil.ResolveRole(role)
		r.record(err, sparkconf.Role.Name)
		s.Framework.Roles = []string{role}
	}
}

// readTask reads the labels, the container and the secrets of the application's Mesos tasks.
func (r *settingsReader) readTask(s *Settings) {
	var err error
	s.labels, err = mesosutil.ParseLabels(sparkconf.TaskLabels.Get(r.Conf))
	r.record(err, sparkconf.TaskLabels.Name)
	s.container, err = mesosutil.ParseContainer(r.Conf.Lookup)
	r.record(err, "")
	s.Ports = spark.WithHostPorts(s.Ports, s.container)
	s.secrets, err = mesosutil.ParseSecrets(r.Conf.Lookup, "executor")
	r.record(err, "")
	s.fetcherCache = r.Bool(sparkconf.FetcherCache) && !s.context.PrivateFiles
}

// readResources reads the amounts in spark.executor.resource.*. Executors find the addresses of these resources
// themselves, with Spark's discovery script.
func (r *settingsReader) readResources(s *Settings) {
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
				r.reject(key, fmt.Sprintf("no executor can ever start under spark.mesos.gpus.max=%d", s.MaxGPUs))
			}
		case !isCustomResource(name):
			r.reject(key, "this is not a valid custom resource; for built-in resources, "+
				"use spark.executor.cores, spark.executor.memory, "+sparkconf.ExecutorResources.Name+"gpu.amount or a port")
		default:
			s.customResources = append(s.customResources, amount{name, n})
		}
	}
}

// readCheckpoint reports whether a new application asks Mesos to keep its executors while their agent restarts. A
// fine-grained application must opt in, because its own executor has to subscribe to the agent again.
func (r *settingsReader) readCheckpoint(m mode) bool {
	return r.Bool(sparkconf.Checkpoint) && (m == coarseGrained || sparkconf.Checkpoint.IsSet(r.Conf))
}

const minCPUs = 0.001 // the smallest amount that Mesos counts

// taskCPUs returns spark.task.cpus. If the property is invalid, it returns the default and false.
func taskCPUs(conf sparkconf.Conf) (cpus float64, valid bool) {
	if cpus, err := sparkconf.TaskCPUs.Get(conf); err == nil && cpus >= minCPUs && cpus <= math.MaxInt32 {
		return cpus, true
	}
	return sparkconf.TaskCPUs.DefaultValue(), false
}
