package backend

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// TaskScheduler assigns an application's tasks to its executors, and is notified when an executor
// ends. Coarse calls it from one goroutine; for Fine, see FineScheduler.
type TaskScheduler interface {
	// Initialize binds the scheduler to a backend.
	Initialize(SchedulerBackend)
	// ExecutorLost reports that an executor has ended.
	ExecutorLost(executorID, reason string)
	// Error reports a fatal error: the application cannot continue, unless Mesos has removed its framework
	// and the program calls the backend's StartAgain.
	Error(message string)
}

// SchedulerBackend obtains executors for an application. *Coarse and *Fine implement it.
type SchedulerBackend interface {
	// Start returns when the application is registered with Mesos.
	Start(ctx context.Context) error
	// Stop ends the application and its executors.
	Stop(ctx context.Context) error
	ApplicationID() string
	// SufficientResourcesRegistered reports whether the application has enough executors to begin scheduling tasks.
	SufficientResourcesRegistered() bool
}

// ClusterManager creates the task scheduler and the backend for the master URLs that it supports, like
// Spark's ExternalClusterManager.
type ClusterManager interface {
	CanCreate(masterURL string) bool
	CreateTaskScheduler(sc Context, masterURL string) (TaskScheduler, error)
	CreateSchedulerBackend(sc Context, masterURL string, ts TaskScheduler) (SchedulerBackend, error)
	Initialize(ts TaskScheduler, b SchedulerBackend) error
}

// Managers is a set of cluster managers. The zero value is empty and ready to use; it is safe for
// concurrent use.
type Managers struct {
	mu   sync.Mutex // guards list
	list []ClusterManager
}

// Register adds a manager.
func (m *Managers) Register(cm ClusterManager) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list = append(m.list, cm)
}

// For finds the one manager for a master URL. Errors: ErrNoManager and
// ErrManyManagers.
func (m *Managers) For(masterURL string) (ClusterManager, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var found []ClusterManager
	for _, cm := range m.list {
		if cm.CanCreate(masterURL) {
			found = append(found, cm)
		}
	}
	switch len(found) {
	case 0:
		return nil, masterURLError(ErrNoManager, masterURL)
	case 1:
		return found[0], nil
	}
	return nil, masterURLError(ErrManyManagers, masterURL)
}

// masterURLError adds a master URL to err, without its credentials. Those for ZooKeeper may contain characters that end other URLs.
func masterURLError(err error, masterURL string) error {
	return fmt.Errorf("%w: %q", err, redact.Text(nil, redact.ZooKeeperLogin.ReplaceAllString(masterURL, "zk://")))
}

// MesosManager is the ClusterManager for Mesos.
type MesosManager struct {
	// Config is the configuration of the backends of either mode. Context, Master and Scheduler are
	// filled in for each of them. With more than one application on a log, NewAppID must give them
	// different ids.
	Config Config
	// NewAppID returns the id of an application in the log, which must be the same on every node.
	// Default: its name.
	NewAppID func(sc Context) string
	// NewTaskScheduler creates a task scheduler. The default does nothing, and does not support
	// fine-grained mode.
	NewTaskScheduler func(sc Context) (TaskScheduler, error)

	mu              sync.Mutex // guards frameworkIDUses
	frameworkIDUses int        // number of applications so far whose properties set a framework ID
}

var _ ClusterManager = (*MesosManager)(nil)

// CanCreate reports whether the URL starts with "mesos", as Spark does.
func (*MesosManager) CanCreate(masterURL string) bool { return strings.HasPrefix(masterURL, "mesos") }

// CreateTaskScheduler creates the task scheduler. It ignores the URL.
func (m *MesosManager) CreateTaskScheduler(sc Context, _ string) (TaskScheduler, error) {
	if m.NewTaskScheduler == nil {
		return noScheduler{}, nil
	}
	return m.NewTaskScheduler(sc)
}

// masterInURL extracts the Mesos master from Spark's master URL.
var masterInURL = regexp.MustCompile(`mesos://(.*)`)

// CreateSchedulerBackend creates a coarse-grained backend, or with spark.mesos.coarse=false a
// fine-grained one. Nothing is sent before its Start.
//
// Errors: ErrIOEncryption, ErrNoMasterInURL, ErrNoFineScheduler, and *InvalidError for invalid
// properties.
func (m *MesosManager) CreateSchedulerBackend(sc Context, masterURL string, ts TaskScheduler) (SchedulerBackend, error) {
	conf := sparkconf.New(sc.Conf)
	encrypted, encryptedErr := sparkconf.IOEncryption.Get(conf)
	coarse, coarseErr := sparkconf.Coarse.Get(conf)
	if err := errors.Join(toInvalidError(encryptedErr, ""), toInvalidError(coarseErr, "")); err != nil {
		return nil, err
	}
	if encrypted && !coarse { // coarse-grained executors get the key from their driver
		return nil, ErrIOEncryption
	}
	match := masterInURL.FindStringSubmatch(masterURL)
	if match == nil {
		return nil, masterURLError(ErrNoMasterInURL, masterURL)
	}
	sc.Conf = m.withUniqueFrameworkID(conf).Map()
	cfg := m.Config
	cfg.Context, cfg.Master, cfg.Scheduler = sc, match[1], ts
	if m.NewAppID != nil {
		cfg.AppID = m.NewAppID(sc)
	}
	if !coarse {
		return asSchedulerBackend(NewFine(cfg))
	}
	return asSchedulerBackend(New(cfg))
}

// asSchedulerBackend converts the results of a constructor. With an error, it returns nil, not an interface that holds a nil pointer.
func asSchedulerBackend(b SchedulerBackend, err error) (SchedulerBackend, error) {
	if err != nil {
		return nil, err
	}
	return b, nil
}

// withUniqueFrameworkID keeps applications in one process from sharing the framework ID that their properties set. The
// first application uses the ID unchanged. Later ones get a suffix: -0001, -0002 and so on.
func (m *MesosManager) withUniqueFrameworkID(conf sparkconf.Conf) sparkconf.Conf {
	id, set := conf.Lookup(mesosutil.FrameworkIDKey)
	if !set {
		return conf
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.frameworkIDUses
	m.frameworkIDUses++
	if n == 0 {
		return conf
	}
	return conf.With(map[string]string{mesosutil.FrameworkIDKey: fmt.Sprintf("%s-%04d", id, n)})
}

// Initialize gives the backend to the task scheduler.
func (*MesosManager) Initialize(ts TaskScheduler, b SchedulerBackend) error {
	if ts == nil || b == nil {
		return &InvalidError{Key: "Initialize", Reason: "a task scheduler and a backend are needed"}
	}
	ts.Initialize(b)
	return nil
}

// noScheduler is the default TaskScheduler, which ignores all calls.
type noScheduler struct{}

func (noScheduler) Initialize(SchedulerBackend) {}
func (noScheduler) ExecutorLost(_, _ string)    {}
func (noScheduler) Error(string)                {}
