package rest

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file serves backups: saving an archive of the whole state, and restoring one.

// saveSnapshot handles GET /v1/cluster/snapshot, which streams an archive of the whole state. A client that accepts
// checksummed.MediaType gets the archive with a checksum.
func (x *exchange) saveSnapshot() {
	a, f := x.srv.service.admin.get()
	if f != nil {
		x.fail(f)
		return
	}
	w := &streamWriter{x: x}
	save := func(w io.Writer) error { return x.writeBackup(a, w) }
	if strings.HasPrefix(x.r.Header.Get("Accept"), checksummed.MediaType) {
		w.mediaType, save = checksummed.MediaType, checksummed.WithChecksum(save)
	}
	err := save(w)
	switch {
	case err == nil:
	case w.begun:
		x.srv.log.Warn("snapshot aborted", "err", err)
		x.outcome = outcomeUnknown
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	default:
		x.failAdmin(err)
	}
}

// writeBackup writes a backup, with the uploaded files if the query asks for them.
func (x *exchange) writeBackup(a Admin, w io.Writer) error {
	withFiles, err := strconv.ParseBool(cmp.Or(x.r.URL.Query().Get("files"), "false"))
	if err != nil {
		return badRequest("'files' must be true or false")
	}
	if u, unsupported := x.srv.service.uploader.get(); withFiles && unsupported == nil {
		return u.SaveWithFiles(x.r.Context(), w)
	}
	return a.SaveSnapshot(x.r.Context(), w)
}

// restoreSnapshot handles POST /v1/cluster/restore, which replaces the whole state with the archive in the body.
func (x *exchange) restoreSnapshot() {
	a, f := x.srv.service.admin.get()
	if f != nil {
		x.fail(f)
		return
	}
	if err := x.restoreBackup(a); err != nil {
		if errors.Is(err, raftstore.ErrOutcomeUnknown) {
			// Record the restore in the journal anyway. Nothing else would explain the changes that it may have undone.
			x.journalDetail = detailUnconfirmed
		}
		x.failAdmin(err)
		return
	}
	x.replyCluster()
}

// maxArchiveBytes is the maximum size of an archive to restore, in bytes.
const maxArchiveBytes = 8 << 30

// restoreBackup restores the backup in the body. Its uploaded files don't count toward maxArchiveBytes.
func (x *exchange) restoreBackup(a Admin) error {
	r := &streamReader{x: x, remaining: maxArchiveBytes}
	if u, unsupported := x.srv.service.uploader.get(); unsupported == nil {
		return u.RestoreWithFiles(x.r.Context(), r, func(size int64) { r.remaining += size })
	}
	return a.RestoreSnapshot(x.r.Context(), r)
}
