package node

import (
	"cmp"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Program describes the dispatcher to package nodeadmin.
func Program() nodeadmin.Program {
	return nodeadmin.Program{
		MachineName: MachineName, Version: fsm.CommandVersion,
		Machine: func() raftstore.Machine { return EmptyMachine() }, Trailer: upload.VerifyTrailer(func(string) {}),
		Contents: func(archive io.Reader, keyFile string) (raftstore.ArchiveContents, error) {
			meta, _, err := ReadBackup(archive, keyFile)
			return meta.Contents, err
		},
	}
}

// ReadBackup checks a whole archive of any release, and returns its state. The Contents are what it has found.
func ReadBackup(archive io.Reader, keyFile string) (raftstore.ArchiveMeta, *fsm.View, error) {
	r, w := io.Pipe()
	state, read := fsm.New(), make(chan error, 1)
	go func() {
		err := state.Restore(r)
		r.CloseWithError(err)
		read <- err
	}()
	files := map[string]bool{}
	trailer := upload.VerifyTrailer(func(hash string) { files[hash] = true })
	meta, err := raftstore.ReadArchiveWithTrailer(archive, w, MachineName, keyFile, trailer)
	w.CloseWithError(err)
	if err := cmp.Or(err, <-read); err != nil {
		return meta, nil, err
	}
	v := state.View()
	meta.Contents = upload.BackupContents(v, func(f fsm.File) bool { return files[f.SHA256] })
	meta.Contents.Files, meta.Contents.Empty = len(files), !hasWork(v)
	return meta, v, nil
}

// ViewOf translates a node's answer for package nodeadmin. The members keep their order.
func ViewOf(c *api.Cluster) nodeadmin.View {
	v := nodeadmin.View{Cluster: c.ID, Leader: c.Leader, Outside: c.Problem, Checked: c.Checked}
	if c.Leader == "" {
		v.NotReady = "it knows no leader"
	}
	for _, n := range c.Nodes {
		v.Members = append(v.Members, nodeadmin.Member{Incomplete: n.LacksFiles > 0, Member: raftstore.Member{
			ID: n.ID, Voter: n.Voter, Healthy: n.Healthy, LastContact: n.LastContact,
			Problem: n.Problem, CannotLead: n.CannotLead, Warning: n.Warning,
		}})
	}
	return v
}
