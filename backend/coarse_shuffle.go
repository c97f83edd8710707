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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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

// shuffles keeps the application registered with the shuffle service of each agent that has an executor.
// Spark tries once, in the status callback, and counts the agent as registered before it knows the result.
// Here, registration runs in the background and is retried until it succeeds. A driver with the Spark plug-in
// also registers, in case no leader can reach the agent; either registration is enough.
type shuffles struct {
	c      *application
	ctx    context.Context
	cancel context.CancelFunc
	hosts  map[string]bool // by agent id
	work   sync.WaitGroup
}

func newShuffles(c *application) *shuffles {
	s := &shuffles{c: c, hosts: make(map[string]bool)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// on registers the application on an agent.
func (s *shuffles) on(agentID, host, frameworkID string) {
	set := s.c.settings
	if !set.ShuffleService || s.c.cfg.Shuffle == nil || s.hosts[agentID] {
		return
	}
	s.hosts[agentID] = true
	addr := sparkconf.Host(host) + ":" + strconv.FormatInt(set.ShufflePort, 10)
	s.work.Go(func() {
		const first = 100 * time.Millisecond
		longest := min(max(set.ShuffleHeartbeat, 2*first), 30*time.Second) // the service must not miss the application meanwhile
		backoff := retry.Exponential{Min: first, Max: longest}
		for s.ctx.Err() == nil {
			began := time.Now()
			err := s.c.cfg.Shuffle.Register(s.ctx, addr, frameworkID, set.ShuffleTimeout, set.ShuffleHeartbeat)
			if time.Since(began) > time.Minute { // the registration had succeeded, so reset the backoff
				backoff.Reset()
			}
			wait := backoff.Next()
			if s.ctx.Err() == nil {
				level := slog.LevelDebug
				if wait == first {
					level = slog.LevelWarn
				}
				s.c.cfg.Logger.Log(s.ctx, level, "the application is not registered with the shuffle service; "+
					"retrying", "address", addr, "error", err)
			}
			retry.Sleep(s.ctx, wait)
		}
	})
}

func (s *shuffles) close() {
	s.cancel()
	s.work.Wait()
}

// localDirs replaces an executor's local directories in its environment if the shuffle service
// serves its files, because they must outlive the sandbox. The executor gets a directory of its
// own in each configured one, named after the application, so that the service can delete all
// that a killed executor leaves behind (blocks.RemoveExecutorDir). The name is random, because
// other users could otherwise create the directory first.
func (s *Settings) localDirs(env []mesos.Environment_Variable, appID string) []mesos.Environment_Variable {
	const name = "SPARK_LOCAL_DIRS" // Spark prefers it to spark.local.dir
	if !s.ShuffleService || s.conf.Text(sparkconf.ExecutorEnv.Name+"SPARK_EXECUTOR_DIRS", "") != "" ||
		len(appID) > 200 || strings.ContainsAny(appID, "/,\x00") { // no directory can have this name
		return env
	}
	configured := cmp.Or(s.conf.Text(sparkconf.ExecutorEnv.Name+name, ""), sparkconf.LocalDir.Get(s.conf), sparkconf.LocalDir.Default)
	dirs, own := strings.Split(configured, ","), "spark-"+appID+"-"+rand.Text()
	for i, dir := range dirs {
		if dir = strings.TrimSpace(dir); path.IsAbs(dir) {
			dirs[i] = path.Join(dir, own)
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
