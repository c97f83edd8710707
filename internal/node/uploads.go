package node

import (
	"cmp"
	"hash/crc32"
	"iter"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
)

// This file connects the node to its store of uploaded files (package upload), and has Mesos agents fetch a driver's
// uploaded files for its executors.

// UploadsDir is the subdirectory of the data directory in which a node keeps uploaded files.
const UploadsDir = "files"

// openUploads opens the store of uploaded files, and registers its metrics. clock may be nil.
func (n *Node) openUploads(dataDir string, clock func() time.Time) error {
	limits, err := upload.LimitsOf(n.cfg.Spark)
	if err != nil {
		return err
	}
	if clock == nil {
		clock = time.Now
	}
	n.uploads, err = upload.New(upload.Config{
		NodeID: n.cfg.ID, Dir: filepath.Join(dataDir, UploadsDir), Limits: limits,
		Log: n.store, State: n.state, Logger: n.cfg.Logger, Clock: clock, LogTime: n.logTime,
	})
	if err != nil {
		return err
	}
	return n.uploads.RegisterMetrics(n.cfg.Registry)
}

// Uploads returns the store of uploaded files.
func (n *Node) Uploads() *upload.Store { return n.uploads }

// withExecutorFiles wraps an apphost.Config.Tune, which may be nil, so that a driver's executors start with its uploaded
// --files.
func (n *Node) withExecutorFiles(tune func(*backend.Config)) func(*backend.Config) {
	return func(cfg *backend.Config) {
		appID := cfg.AppID
		cfg.TuneExecutor = func(e *backend.ExecutorSpec) { n.addExecutorFiles(appID, e) }
		if tune != nil {
			tune(cfg)
		}
	}
}

// addExecutorFiles changes an executor's launch so that its agent fetches the driver's uploaded files from a node. If
// the nodes cannot serve the files, it changes nothing, and the executor gets them from its driver after it has
// started.
func (n *Node) addExecutorFiles(appID string, e *backend.ExecutorSpec) {
	v := n.state.View()
	a, found := v.App(appID)
	d, _ := v.DriverOfFramework(e.AppID)
	if !found || d == nil || len(d.Files) == 0 {
		return
	}
	// The agent's token is derived from the application's secret, and the cluster must have all files.
	if len(a.SecretHash) == 0 || query.DescribeMissingFile(v, d.User, d.Spec, d.Files) != "" {
		return
	}
	desc, err := n.service.Description(d)
	if err != nil {
		return // the driver could not have been launched
	}
	files := query.ExecutorFiles(v, d, desc.Conf())
	source := fetch.Source{Server: n.fileServer(appID + e.ExecutorID), Token: secret.OfExecutorFetcher(a.SecretHash, appID, e.ExecutorID)}
	if len(files) == 0 || source.Server == "" {
		return
	}
	executors := func(yield func(*fsm.Executor) bool) { v.Executors(appID, yield) }
	if cannotFetch(executors, e.AgentID, time.Now()) {
		n.cfg.Logger.Warn("starting an executor without its uploaded files, because earlier executors failed to start with them; "+
			"check that its agent can reach the nodes and trusts their "+
			"certificates", "app", appID, "executor", e.ExecutorID, "host", e.Host)
		return
	}
	bundled, single := files.Split()
	if len(bundled) > 0 {
		e.URIs = append(e.URIs, source.Bundle())
	}
	for _, f := range single {
		e.URIs = append(e.URIs, source.URI(f))
	}
	const sandbox = `"$MESOS_SANDBOX"`
	e.Prepare += fetch.Prepare(sandbox, bundled, single) + fetch.LinkResources(sandbox) + acceptDriversCopy
}

// acceptDriversCopy is a shell command that lets the driver's copy of a file overwrite the fetched one. Otherwise Spark
// would fail if the driver has changed the file.
const acceptDriversCopy = `export SPARK_EXECUTOR_OPTS="-Dspark.files.overwrite=true $SPARK_EXECUTOR_OPTS"; `

const (
	// fetchFailurePeriod is how long launches with files must keep failing on an agent before its executors go without.
	fetchFailurePeriod = 30 * time.Second
	// fetchRetryDelay is how long a failure counts. After that, launches with files are tried again.
	fetchRetryDelay = 10 * time.Minute
	// maxFailedFetches is the number of consecutive failures, on any agents, after which all executors go without
	// files. It must stay below 200, the number of ended executors that the state keeps.
	maxFailedFetches = 150
)

// cannotFetch reports whether an application's executors keep failing to start with uploaded files, on this agent or on
// all of them. The agent may be unable to reach the nodes. The executors may also fail for another reason, which only a
// launch without the files reveals.
func cannotFetch(executors iter.Seq[*fsm.Executor], agentID string, now time.Time) bool {
	var firstMs, lastMs int64 // when the first and the last of the consecutive failures on this agent ended
	consecutive := 0          // failures on all agents
	for e := range executors {
		switch {
		case !e.Uploads: // launched without files, so it proves nothing
		case e.StartedMs != 0:
			consecutive = 0
			if e.AgentID == agentID {
				firstMs, lastMs = 0, 0
			}
		case e.Dropped && now.Sub(time.UnixMilli(e.EndedMs)) < fetchRetryDelay:
			consecutive++
			if e.AgentID == agentID {
				firstMs, lastMs = cmp.Or(firstMs, e.EndedMs), e.EndedMs
			}
		}
	}
	return lastMs-firstMs >= fetchFailurePeriod.Milliseconds() || consecutive >= maxFailedFetches
}

// fileServer returns the URL of a healthy node, or "" if there is none. It chooses by the hash of key, which spreads
// the downloads over all nodes.
func (n *Node) fileServer(key string) string {
	urls, _ := upload.Servers(n.store.Status().Members, n.state)
	if len(urls) == 0 {
		return ""
	}
	return urls[crc32.ChecksumIEEE([]byte(key))%uint32(len(urls))]
}
