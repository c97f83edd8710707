package node

import (
	"cmp"
	"context"
	"hash/crc32"
	"iter"
	"path/filepath"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
)

// UploadsDir is where in its data directory a node keeps uploaded files.
const UploadsDir = "files"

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

// reportUploads adds to each member what is wrong with its copies.
func (n *Node) reportUploads(ctx context.Context, members []api.ClusterNode) {
	lacking := n.uploads.MissingByMember(ctx)
	for i := range members {
		m := &members[i]
		if m.LacksFiles = lacking[m.ID]; m.LacksFiles > 0 {
			m.Problem = strings.TrimPrefix(m.Problem+"; it lacks uploaded files, so don't replace another disk or remove another node yet", "; ")
		}
		m.Warning = nodeadmin.JoinWarnings(m.Warning, strings.Join(n.uploads.Warnings(m.ID), "; "))
	}
}

// withExecutorFiles extends a host's Tune, so that the executors of a driver start with its uploaded --files.
func (n *Node) withExecutorFiles(tune func(*backend.Config)) func(*backend.Config) {
	return func(cfg *backend.Config) {
		appID := cfg.AppID
		cfg.TuneExecutor = func(e *backend.ExecutorSpec) { n.addFiles(appID, e) }
		if tune != nil {
			tune(cfg)
		}
	}
}

// addFiles has an executor's agent fetch the files. If the nodes cannot serve them, it still gets them from its driver later.
func (n *Node) addFiles(appID string, e *backend.ExecutorSpec) {
	v := n.state.View()
	a, found := v.App(appID)
	d, _ := v.DriverOfFramework(e.AppID)
	if !found || d == nil || len(d.Files) == 0 || len(a.SecretHash) == 0 || n.commandSet() < commandset.BundlesSince ||
		query.MissingFile(v, d.User, d.Spec, d.Files) != "" {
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

// acceptDriversCopy keeps Spark from failing if the driver has changed one of the files.
const acceptDriversCopy = `export SPARK_EXECUTOR_OPTS="-Dspark.files.overwrite=true $SPARK_EXECUTOR_OPTS"; `

const (
	fetchPatience    = 30 * time.Second // for which fetches must keep failing on an agent
	fetchPause       = 10 * time.Minute // after which they are tried again
	maxFailedFetches = 150              // in a row on all agents; the state keeps only 200 executors that have ended
)

// cannotFetch reports whether an application's executors keep failing to fetch their files on an agent. It may not reach
// the nodes, or the executors fail for another reason, which only shows without the files.
func cannotFetch(executors iter.Seq[*fsm.Executor], agentID string, now time.Time) bool {
	var firstMs, lastMs int64 // of the failures on this agent
	anywhere := 0
	for e := range executors {
		switch {
		case !e.Uploads:
		case e.StartedMs != 0:
			anywhere = 0
			if e.AgentID == agentID {
				firstMs, lastMs = 0, 0
			}
		case e.Dropped && now.Sub(time.UnixMilli(e.EndedMs)) < fetchPause:
			anywhere++
			if e.AgentID == agentID {
				firstMs, lastMs = cmp.Or(firstMs, e.EndedMs), e.EndedMs
			}
		}
	}
	return lastMs-firstMs >= fetchPatience.Milliseconds() || anywhere >= maxFailedFetches
}

// fileServer returns the URL of a healthy node, or "". Different keys are spread over all of them.
func (n *Node) fileServer(key string) string {
	urls, _ := upload.Servers(n.store.Status().Members, n.state)
	if len(urls) == 0 {
		return ""
	}
	return urls[crc32.ChecksumIEEE([]byte(key))%uint32(len(urls))]
}
