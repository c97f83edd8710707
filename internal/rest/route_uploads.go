package rest

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// This file serves uploaded files. A file is identified by its SHA-256, which is the {id} in its path, and each user
// sees only their own files. A client checks which files the cluster lacks, uploads those, and then refers to them in a
// submission. When the driver or one of its executors is launched, Mesos' fetcher downloads them through fetchFile.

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

// Uploads is a node's store of uploaded files. Hashes are SHA-256, in hexadecimal.
type Uploads interface {
	// Check returns the hashes of the files that a user must upload. sizes maps each hash to the file's size.
	Check(ctx context.Context, user string, sizes map[string]int64) ([]string, error)
	// Put stores a user's file on a majority of the nodes.
	Put(ctx context.Context, user, hash string, size int64, r io.Reader) error
	// Open returns the contents of a file and their size.
	Open(ctx context.Context, hash string) (io.ReadCloser, int64, error)
	// Prune deletes a user's files that nothing needs, and returns them.
	Prune(ctx context.Context, r dispatcher.Request) ([]fsm.File, error)
	// CheckRemoval returns an error if removing the member id could lose a file.
	CheckRemoval(ctx context.Context, id string) error
}

// uploads returns Config.Uploads, or else the response to a request that needs it.
func (x *exchange) uploads() (Uploads, *failure) {
	if x.srv.cfg.Uploads == nil {
		return nil, notImplemented("This node does not store files.")
	}
	return x.srv.cfg.Uploads, nil
}

// checkFiles handles POST /v1/files/check. It responds with the files that the client must upload, and the store keeps
// the others for another hour.
func (x *exchange) checkFiles() {
	var c api.FileCheck
	u, unsupported := x.uploads()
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
	missing, err := u.Check(x.r.Context(), x.user, sizes)
	if err != nil {
		x.failUpload(err)
		return
	}
	x.replyJSON(api.MissingFiles{Missing: missing})
}

// pruneFiles handles POST /v1/files/prune. It deletes the client's files, except those of schedules and unfinished
// drivers.
func (x *exchange) pruneFiles() {
	u, f := x.uploads()
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	deleted, err := u.Prune(x.r.Context(), request)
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
	u, f := x.uploads()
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
	if err := u.Put(x.r.Context(), x.user, file.SHA256, file.Size, body); err != nil {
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
	u, f := x.uploads()
	if f != nil {
		x.fail(f)
		return
	}
	r, size, err := u.Open(x.r.Context(), hash)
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
	refuse := func(status int, code string) {
		x.fail(&failure{status: status, code: code, outcome: notExecuted, message: err.Error()})
	}
	switch {
	case errors.Is(err, upload.ErrFileTooLarge):
		refuse(http.StatusRequestEntityTooLarge, refusal.FileTooLarge.Code)
	case errors.Is(err, upload.ErrLimit):
		refuse(http.StatusRequestEntityTooLarge, "")
	case errors.Is(err, upload.ErrNoSpace):
		refuse(http.StatusInsufficientStorage, "")
	case errors.Is(err, upload.ErrMismatch):
		refuse(http.StatusBadRequest, "")
	case errors.Is(err, upload.ErrNotFound):
		refuse(http.StatusNotFound, "")
	case errors.Is(err, upload.ErrUnavailable):
		x.fail(tryAgain(err.Error()))
	default:
		x.failWith(err)
	}
}

// fetchFile handles GET /v1/files/{sha256}/fetch, from which Mesos' fetcher downloads the files of a driver or an
// executor. The token is in the query, because the fetcher cannot send headers. Mesos writes the URL to the task's
// stderr, so the token is valid only until the task starts. A wrong token and a wrong file get the same response.
func (x *exchange) fetchFile() {
	token := x.r.URL.Query().Get("token")
	_, isDriverToken := secret.FetcherTask(token)
	_, _, isExecutorToken := secret.FetcherExecutor(token)
	if isDriverToken || isExecutorToken {
		// Only a current view knows whether the token has expired.
		v, f := x.currentView()
		if f != nil {
			x.fail(f)
			return
		}
		v = v.Whole() // the token decides
		if x.trySendDriverFile(v, token) || x.trySendExecutorFile(v, token) {
			return
		}
	}
	f := &failure{status: http.StatusNotFound,
		message: "This URL is wrong, or its driver has already started. To download a file of yours, use GET /v1/files/SHA256."}
	x.badToken = token != "" && x.authMethod == "" // a valid token may have asked for the wrong file
	x.auditToken(f)
	x.fail(f)
}

// trySendDriverFile sends the requested file or bundle if token entitles a driver to it, and reports whether it has
// responded. If the token is valid, it sets x.caller either way.
func (x *exchange) trySendDriverFile(v *fsm.View, token string) bool {
	task, _ := secret.FetcherTask(token)
	d, found := v.Driver(fsm.DriverOfTask(task))
	if !found || !query.MayFetchFiles(d, task) || !secret.Matches(d.Current().FetchHash, token) {
		return false
	}
	x.caller = caller{user: d.User, authMethod: "driver " + d.ID}
	if slices.Contains(d.Files, x.target) {
		x.sendUpload(x.target)
		return true
	}
	desc, err := x.srv.service.Description(d)
	return err == nil && x.trySendBundle(fetch.FromConf(desc.Conf()))
}

// trySendExecutorFile is like trySendDriverFile, for an executor that has not started yet. The executor gets files of
// its application's driver. Its token is derived from the application's SecretHash, so the state stores nothing for it.
func (x *exchange) trySendExecutorFile(v *fsm.View, token string) bool {
	appID, executorID, _ := secret.FetcherExecutor(token)
	a, found := v.App(appID)
	if !found || len(a.SecretHash) == 0 {
		return false
	}
	want := secret.OfExecutorFetcher(a.SecretHash, appID, executorID)
	if !secret.Matches(secret.Hash(want), token) {
		return false
	}
	e, found := v.Executor(appID, executorID)
	d, _ := v.DriverOfFramework(a.Framework.ID)
	if !found || e.StartedMs != 0 || e.State.Terminal() || d == nil {
		return false
	}
	x.caller = caller{user: d.User, authMethod: "executor " + appID + "/" + executorID}
	desc, err := x.srv.service.Description(d)
	if err != nil {
		return false
	}
	files := query.ExecutorFiles(v, d, desc.Conf())
	if slices.ContainsFunc(files, func(f fetch.File) bool { return f.SHA256 == x.target }) {
		x.sendUpload(x.target)
		return true
	}
	return x.trySendBundle(files)
}

// trySendBundle sends one archive with those of the files that fetch.Files.Split bundles, if the request is for
// fetch.BundleID and there are any. It reports whether it has responded.
func (x *exchange) trySendBundle(files fetch.Files) bool {
	u, unsupported := x.uploads()
	bundled, _ := files.Split()
	if x.target != fetch.BundleID || len(bundled) == 0 || unsupported != nil {
		return false
	}
	defer x.releaseSlot()
	x.auditDownload()
	x.w.Header().Set("X-Content-Type-Options", "nosniff")
	x.w.Header().Set("Cache-Control", "no-store")
	w := &streamWriter{x: x}
	_, err := w.Write(nil) // begins the response, even for HEAD
	if err == nil && x.r.Method != http.MethodHead {
		open := func(hash string) (io.ReadCloser, int64, error) { return u.Open(x.r.Context(), hash) }
		err = fetch.WriteBundle(w, bundled, open)
	}
	if err != nil {
		x.srv.log.Warn("download of a bundle aborted", "err", err)
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	}
	return true
}
