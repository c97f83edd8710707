package node

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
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

func (r restDispatcher) Uploads() *upload.Store { return r.node.uploads }

// WriteBackup writes a backup of the cluster, with or without the uploaded files. It works on any node.
func (n *Node) WriteBackup(ctx context.Context, w io.Writer, withFiles bool) error {
	// The state learns the command set from entries, and an idle cluster has had none since its upgrade or restore.
	const portable = commandset.PortableArchivesSince
	if n.commandSet() >= portable && n.state.CommandSet() < portable {
		if err := n.service.Announce(ctx, n.describe()); err != nil {
			return err
		}
	}
	return n.store.Sidecar().SaveDescribed(ctx, w, n.uploads.BackupDescriber(ctx, withFiles, hasWork))
}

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
