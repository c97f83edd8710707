package rest

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
)

// This file serves uploaded files. A file is identified by its SHA-256, which is the {id} in its path, and each user
// sees only their own files. A client checks which files the cluster lacks, uploads those, and then refers to them in a
// submission. When the driver or one of its executors is launched, Mesos' fetcher downloads them; see route_fetch.go.

// uploader is implemented by the Dispatcher of a node that stores files.
type uploader interface {
	// Uploads returns the node's store of uploaded files.
	Uploads() *upload.Store
	// SaveWithFiles is Admin.SaveSnapshot, but the backup includes the files.
	SaveWithFiles(ctx context.Context, w io.Writer) error
	// RestoreWithFiles is Admin.RestoreSnapshot, and calls accepted with the size of each file before it reads it.
	RestoreWithFiles(ctx context.Context, r io.Reader, accepted func(size int64)) error
}

// maxCheckedFiles is the maximum number of files in one request to /v1/files/check.
const maxCheckedFiles = 10_000

// uploadRoutes returns the routes below /v1/files. The last one is public, because fetchFile checks its own kind of
// token.
func uploadRoutes() []*route {
	return []*route{
		{name: "files", path: "/v1/files", role: fsm.RoleRead, private: true, methods: onGet((*exchange).listFiles)},
		{name: "check-files", path: "/v1/files/check", role: fsm.RoleSubmit, methods: onPost((*exchange).checkFiles), noAudit: true},
		{name: "prune-files", path: "/v1/files/prune", role: fsm.RoleSubmit, methods: onPost((*exchange).pruneFiles)},
		{
			name: "file", path: "/v1/files/{id}", role: fsm.RoleSubmit, readable: true, private: true, download: true,
			methods: withMethod(onGet((*exchange).getFile), http.MethodPut, (*exchange).putFile),
		},
		{name: "fetch-file", path: "/v1/files/{id}/fetch", role: rolePublic, download: true, methods: onGet((*exchange).fetchFile)},
	}
}

// listFiles handles GET /v1/files. It lists only the client's own files.
func (x *exchange) listFiles() {
	v, ok := x.readView()
	if !ok {
		return
	}
	list := api.FileList{Files: []api.StoredFile{}}
	names := query.FileNames(v, x.user)
	for f := range v.Files {
		if f.User == x.user {
			list.Files = append(list.Files, api.StoredFile{
				File: api.File{SHA256: f.SHA256, Size: f.Size}, References: f.References, Lost: f.Lost, Name: names[f.SHA256],
			})
		}
	}
	x.replyJSON(list)
}

// checkFiles handles POST /v1/files/check. It responds with the files that the client must upload, and the store keeps
// the others for another hour.
func (x *exchange) checkFiles() {
	var c api.FileCheck
	u, unsupported := x.srv.service.uploader.get()
	f := x.decodeBody(&c)
	if len(c.Files) > maxCheckedFiles {
		f = badRequest("there are more than %d files; pack them into an archive", maxCheckedFiles)
		c.Files = nil
	}
	sizes := make(map[string]int64)
	for _, file := range c.Files {
		f = cmp.Or(f, validateFile(file))
		sizes[file.SHA256] = file.Size
	}
	if f = cmp.Or(f, unsupported, x.admit()); f != nil {
		x.fail(f)
		return
	}
	missing, err := u.Uploads().Check(x.r.Context(), x.user, sizes)
	if err != nil {
		x.failUpload(err)
		return
	}
	x.replyJSON(api.MissingFiles{Missing: missing})
}

// pruneFiles handles POST /v1/files/prune. It deletes the client's files, except those of schedules and unfinished
// drivers.
func (x *exchange) pruneFiles() {
	u, f := x.srv.service.uploader.get()
	if f != nil {
		x.fail(f)
		return
	}
	if _, malformed := x.idempotencyKey(); malformed != nil {
		x.r.Header.Del("Idempotency-Key") // earlier releases accept any key here, so ignore a malformed one
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	deleted, err := u.Uploads().Prune(x.r.Context(), x.user, request.Key)
	if err != nil {
		x.failUpload(err)
		return
	}
	out := api.PrunedFiles{Deleted: []api.File{}}
	for _, f := range deleted {
		out.Deleted = append(out.Deleted, api.File{SHA256: f.SHA256, Size: f.Size})
	}
	x.replyJSON(out)
}

// validateFile returns a failure if the hash or the size of f is malformed.
func validateFile(f api.File) *failure {
	if !uploadref.ValidSHA256(f.SHA256) || f.Size < 0 {
		return badRequest("a file needs a SHA-256 of 64 lowercase hexadecimal digits, and a size that is not negative")
	}
	return nil
}

// putFile handles PUT /v1/files/{sha256}. The body is streamed to the store, which enforces its own limits, so
// Limits.MaxBodyBytes does not apply.
func (x *exchange) putFile() {
	file := api.File{SHA256: x.target, Size: x.r.ContentLength}
	u, f := x.srv.service.uploader.get()
	if file.Size < 0 {
		f = &failure{status: http.StatusLengthRequired, outcome: notExecuted, message: "Send the file's size as Content-Length."}
	}
	if f = cmp.Or(f, validateFile(file)); f != nil {
		x.fail(f)
		return
	}
	// The first read may write "100 Continue", and the previous response's deadline may have passed.
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Time{})
	body := &streamReader{x: x, remaining: math.MaxInt64}
	if err := u.Uploads().Put(x.r.Context(), x.user, file.SHA256, file.Size, body); err != nil {
		x.failUpload(err)
		return
	}
	x.bodyRead = true
	x.replyJSON(file)
}

// getFile handles GET /v1/files/{sha256}. Except to an operator, another user's file looks like one that doesn't exist.
func (x *exchange) getFile() {
	v, ok := x.readView()
	if !ok {
		return
	}
	if _, isOwner := v.File(x.target, x.user); !isOwner && !x.role.Includes(fsm.RoleOperate) {
		x.failUpload(upload.ErrNotFound)
		return
	}
	x.sendUpload(x.target)
}

// sendUpload responds with a file's contents. The caller has checked that the client may read them.
func (x *exchange) sendUpload(hash string) {
	defer x.releaseSlot()
	u, f := x.srv.service.uploader.get()
	if f != nil {
		x.fail(f)
		return
	}
	r, size, err := u.Uploads().Open(x.r.Context(), hash)
	if err != nil {
		x.failUpload(err)
		return
	}
	defer r.Close()
	x.auditDownload()
	x.w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	x.w.Header().Set("X-Content-Type-Options", "nosniff")
	x.w.Header().Set("Cache-Control", "no-store")
	w := &streamWriter{x: x}
	// The empty write begins the response, even for HEAD or an empty file.
	if _, err = w.Write(nil); err == nil && x.r.Method != http.MethodHead {
		_, err = io.Copy(w, r)
	}
	if err != nil {
		x.srv.log.Warn("download aborted", "sha256", hash, "err", err)
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	}
}

// failUpload is like failWith, and also knows the errors of package upload.
func (x *exchange) failUpload(err error) {
	f := &failure{outcome: notExecuted, message: err.Error()}
	switch {
	case errors.Is(err, upload.ErrLimit):
		f.status = http.StatusRequestEntityTooLarge
	case errors.Is(err, upload.ErrNoSpace):
		f.status = http.StatusInsufficientStorage
	case errors.Is(err, upload.ErrMismatch):
		f.status = http.StatusBadRequest
	case errors.Is(err, upload.ErrNotFound):
		f.status = http.StatusNotFound
	case errors.Is(err, upload.ErrUnavailable):
		f = tryAgain(err.Error())
	default:
		x.failWith(err)
		return
	}
	x.fail(f)
}
