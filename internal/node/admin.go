package node

import (
	"cmp"
	"io"
	"maps"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file adapts the dispatcher to package nodeadmin, whose rules are shared with other programs on the library.

// Program describes the dispatcher to package nodeadmin.
func Program() nodeadmin.Program {
	return nodeadmin.Program{
		MachineName: MachineName, Version: fsm.CommandVersion,
		Machine: func() raftstore.Machine { return EmptyMachine() }, Trailer: upload.VerifyTrailer(func(string) {}),
		Contents: func(archive io.Reader, keyFile string) (raftstore.ArchiveContents, error) {
			meta, _, err := ReadBackup(archive, keyFile)
			return meta.Contents, err
		},
		Describe: func(n nodeadmin.Stopped, m raftstore.Machine) (raftstore.ArchiveContents, raftstore.TrailerWriter) {
			return upload.DescribeOffline(m.(Machine).State.View(), filepath.Join(n.DataDir, UploadsDir), n.KeyFile, n.WithFiles)
		},
	}
}

// ReadBackup verifies a whole archive of any release, and returns its state. The Contents of the result describe what
// ReadBackup has found in the archive, rather than what the archive says about itself.
func ReadBackup(archive io.Reader, keyFile string) (raftstore.ArchiveMeta, *fsm.View, error) {
	// The archive's reader writes the state, but State.Restore reads it, so a pipe connects the two. Each side closes
	// its end with its error, which unblocks the other.
	r, w := io.Pipe()
	state, restoreErr := fsm.New(), make(chan error, 1)
	go func() {
		err := state.Restore(r)
		r.CloseWithError(err)
		restoreErr <- err
	}()
	files := map[string]bool{} // the hashes of the uploaded files in the archive
	trailer := upload.VerifyTrailer(func(hash string) { files[hash] = true })
	meta, err := raftstore.ReadArchiveWithTrailer(archive, w, MachineName, keyFile, trailer)
	w.CloseWithError(err)
	if err := cmp.Or(err, <-restoreErr); err != nil {
		return meta, nil, err
	}
	v := state.View()
	var needed map[string]bool
	if meta.Contents.NeededOnly {
		needed = upload.NeededFiles(v, v)
		maps.Copy(needed, files)
	}
	meta.Contents, _ = upload.BackupContents(v, needed, func(f fsm.File) bool { return files[f.SHA256] })
	meta.Contents.Files, meta.Contents.Empty = len(files), !hasWork(v)
	return meta, v, nil
}

// ViewOf converts a node's description of its cluster to the form of package nodeadmin. The members keep their order.
func ViewOf(c *api.Cluster) nodeadmin.View {
	v := nodeadmin.View{Cluster: c.ID, Leader: c.Leader, Outside: c.Problem, CanPause: c.CanPause}
	if c.Leader == "" {
		v.NotReady = "it knows no leader"
	}
	for _, n := range c.Nodes {
		v.Members = append(v.Members, nodeadmin.Member{
			Incomplete: n.LacksFiles > 0,
			Member: raftstore.Member{
				ID: n.ID, Voter: n.Voter, Healthy: n.Healthy, LastContact: n.LastContact,
				Problem: n.Problem, CannotLead: n.CannotLead, Warning: n.Warning,
			},
		})
	}
	return v
}

// ChangeOf returns the body with which a dispatcher node is asked for an operation.
func ChangeOf(op *nodeadmin.Operation, r nodeadmin.Request) api.ClusterChange {
	if op == nodeadmin.Transfer {
		return api.ClusterChange{To: r.ID}
	}
	return api.ClusterChange{ID: r.ID, Raft: r.Address, NonVoter: r.NonVoter, Force: r.Force}
}

// requestOf is the inverse of ChangeOf.
func requestOf(op *nodeadmin.Operation, c api.ClusterChange) nodeadmin.Request {
	if op == nodeadmin.Transfer {
		return nodeadmin.Request{ID: c.To}
	}
	return nodeadmin.Request{ID: c.ID, Address: c.Raft, NonVoter: c.NonVoter, Force: c.Force}
}

// verificationOf converts the result of nodeadmin.Verify to the API's type.
func verificationOf(v raftstore.Verification) api.Verification {
	out := api.Verification{Index: v.Index}
	for _, m := range v.Members {
		out.Nodes = append(out.Nodes, api.NodeChecksum{ID: m.ID, Voter: m.Voter, Checksum: m.Checksum, Skipped: m.Skipped, Differs: m.Differs})
	}
	return out
}
