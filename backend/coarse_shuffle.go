package backend

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// ShuffleRegistrar registers an application with the external shuffle service of an agent, so that the
// service keeps the application's files for as long as heartbeats arrive.
type ShuffleRegistrar interface {
	// Register registers the application with the service at addr and then sends a heartbeat each
	// interval, until ctx ends (then it returns ctx.Err()) or the service loses the application (any
	// other error). It is called again after an error. timeout is how long the service should wait for
	// a heartbeat.
	Register(ctx context.Context, addr, appID string, timeout, interval time.Duration) error
}

// shuffleRegistrations keeps the application registered with the shuffle service of each agent that has had an
// executor. Each registration runs on its own goroutine and is retried until close. Spark, by contrast, tries once, and
// counts the agent as registered before it knows the result. A driver with the Spark plug-in also registers, in case no
// leader can reach the agent; either registration is enough.
//
// It belongs to a coarsePolicy, so its methods are never called concurrently.
type shuffleRegistrations struct {
	app    *application
	ctx    context.Context // canceled by the method close
	cancel context.CancelFunc
	agents map[string]bool // IDs of the agents whose registration has been started
	work   sync.WaitGroup
}

func newShuffleRegistrations(app *application) *shuffleRegistrations {
	s := &shuffleRegistrations{app: app, agents: make(map[string]bool)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// register starts to register the application with the service on an agent, unless that has been started already or the
// application uses no shuffle service. It does not block.
func (s *shuffleRegistrations) register(agentID, host, frameworkID string) {
	settings := s.app.settings
	if !settings.shuffleService || s.app.cfg.Shuffle == nil || s.agents[agentID] {
		return
	}
	s.agents[agentID] = true
	addr := sparkconf.Host(host) + ":" + strconv.FormatInt(settings.shufflePort, 10)
	s.work.Go(func() {
		const minBackoff, backoffCeiling = 100 * time.Millisecond, 30 * time.Second
		// Retry about as often as heartbeats are due, so that the service does not give the application up in between.
		interval := max(settings.shuffleHeartbeat, 2*minBackoff)
		backoff := retry.Exponential{Min: minBackoff, Max: min(interval, backoffCeiling)}
		for s.ctx.Err() == nil {
			began := time.Now()
			err := s.app.cfg.Shuffle.Register(s.ctx, addr, frameworkID, settings.shuffleTimeout, settings.shuffleHeartbeat)
			if time.Since(began) > time.Minute { // the registration had succeeded, so reset the backoff
				backoff.Reset()
			}
			wait := backoff.Next()
			if s.ctx.Err() == nil {
				// Warn only about the first of a series of failures.
				level := slog.LevelDebug
				if wait == minBackoff {
					level = slog.LevelWarn
				}
				s.app.cfg.Logger.Log(s.ctx, level, "the application is not registered with the shuffle service; "+
					"retrying", "address", addr, "error", err)
			}
			retry.Sleep(s.ctx, wait)
		}
	})
}

// close ends all registrations, and waits for their goroutines.
func (s *shuffleRegistrations) close() {
	s.cancel()
	s.work.Wait()
}

// withShuffleLocalDirs sets SPARK_LOCAL_DIRS in an executor's environment if the shuffle service serves its files,
// because they must outlive the sandbox. The executor gets a subdirectory of its own in each configured directory. Its
// name includes the application's ID, so that the service can delete what a killed executor leaves behind
// (blocks.RemoveExecutorDir). The rest of the name is random, because other users could otherwise create the directory
// first.
func (s *Settings) withShuffleLocalDirs(env []mesos.Environment_Variable, appID string) []mesos.Environment_Variable {
	const name = "SPARK_LOCAL_DIRS" // Spark prefers it to spark.local.dir
	if !s.shuffleService || s.conf.Text(sparkconf.ExecutorEnv.Name+"SPARK_EXECUTOR_DIRS", "") != "" ||
		len(appID) > 200 || strings.ContainsAny(appID, "/,\x00") { // no directory can have this name
		return env
	}
	configured := cmp.Or(s.conf.Text(sparkconf.ExecutorEnv.Name+name, ""), sparkconf.LocalDir.Get(s.conf), sparkconf.LocalDir.Default)
	dirs := strings.Split(configured, ",")
	subdir := "spark-" + appID + "-" + rand.Text()
	for i, dir := range dirs {
		if dir = strings.TrimSpace(dir); path.IsAbs(dir) {
			dirs[i] = path.Join(dir, subdir)
		}
	}
	value := strings.Join(dirs, ",")
	for i := range env {
		if env[i].Name == name {
			env[i].Value = &value
			return env
		}
	}
	return append(env, mesos.Environment_Variable{Name: name, Value: &value})
}
