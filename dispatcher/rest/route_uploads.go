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
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
)

// uploader is implemented by the Dispatcher of a node that stores files.
type uploader interface {
	Uploads() *upload.Store
	// SaveWithFiles is Admin.SaveSnapshot, but the backup includes the files.
	SaveWithFiles(ctx context.Context, w io.Writer) error
	// RestoreWithFiles is Admin.RestoreSnapshot, and calls accepted with the size of each file before it reads it.
	RestoreWithFiles(ctx context.Context, r io.Reader, accepted func(size int64)) error
}

const maxCheckedFiles = 10_000

func uploadRoutes() []*route {
	return []*route{
		{name: "files", path: "/v1/files", role: fsm.RoleRead, private: true, methods: onGet((*exchange).listFiles)},
		{name: "check-files", path: "/v1/files/check", role: fsm.RoleSubmit, methods: onPost((*exchange).checkFiles), noAudit: true},
		{name: "prune-files", path: "/v1/files/prune", role: fsm.RoleSubmit, methods: onPost((*exchange).pruneFiles)},
		{
			name: "file", path: "/v1/files/{id}", role: fsm.RoleSubmit, readable: true, private: true, download: true,
			methods: with(onGet((*exchange).getFile), http.MethodPut, (*exchange).putFile),
		},
		{name: "fetch-file", path: "/v1/files/{id}/fetch", role: rolePublic, download: true, methods: onGet((*exchange).fetchFile)},
	}
}

// listFiles handles GET /v1/files.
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

// checkFiles handles POST /v1/files/check.
func (x *exchange) checkFiles() {
	var c api.FileCheck
	u, unsupported := x.s.service.uploader.get()
	f := x.readInto(&c)
	if len(c.Files) > maxCheckedFiles {
		f, c.Files = badRequest("there are more than %d files; pack them into an archive", maxCheckedFiles), nil
	}
	sizes := make(map[string]int64)
	for _, file := range c.Files {
		f, sizes[file.SHA256] = cmp.Or(f, invalidFile(file)), file.Size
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

// pruneFiles handles POST /v1/files/prune.
func (x *exchange) pruneFiles() {
	u, f := x.s.service.uploader.get()
	if f != nil {
		x.fail(f)
		return
	}
	if _, malformed := x.idempotencyKey(); malformed != nil {
		x.r.Header.Del("Idempotency-Key") // earlier releases accept any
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

func invalidFile(f api.File) *failure {
	if !uploadref.ValidSHA256(f.SHA256) || f.Size < 0 {
		return badRequest("a file needs a SHA-256 of 64 lowercase hexadecimal digits, and a size that is not negative")
	}
	return nil
}

// putFile handles PUT /v1/files/{sha256}.
func (x *exchange) putFile() {
	file := api.File{SHA256: x.arg, Size: x.r.ContentLength}
	u, f := x.s.service.uploader.get()
	if file.Size < 0 {
		f = &failure{status: http.StatusLengthRequired, outcome: notExecuted, message: "Send the file's size as Content-Length."}
	}
	if f = cmp.Or(f, invalidFile(file)); f != nil {
		x.fail(f)
		return
	}
	// The first read may write "100 Continue", and the previous response's deadline may have passed.
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Time{})
	if err := u.Uploads().Put(x.r.Context(), x.user, file.SHA256, file.Size, &streamReader{x: x, left: math.MaxInt64}); err != nil {
		x.failUpload(err)
		return
	}
	x.bodyRead = true
	x.replyJSON(file)
}

// getFile handles GET /v1/files/{sha256}. Another user's file looks like one that doesn't exist.
func (x *exchange) getFile() {
	v, ok := x.readView()
	if !ok {
		return
	}
	if _, own := v.File(x.arg, x.user); !own && !x.role.Includes(fsm.RoleOperate) {
		x.failUpload(upload.ErrNotFound)
		return
	}
	x.sendUpload(x.arg)
}

// sendUpload responds with a file's contents. The caller has checked that the client may read them.
func (x *exchange) sendUpload(hash string) {
	defer x.releaseSlot()
	u, f := x.s.service.uploader.get()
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
	if _, err = w.Write(nil); err == nil && x.r.Method != http.MethodHead {
		_, err = io.Copy(w, r)
	}
	if err != nil {
		x.s.log.Warn("download aborted", "sha256", hash, "err", err)
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	}
}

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

// fetchFile handles GET /v1/files/{sha256}/fetch. The token is in the query, because Mesos' fetcher cannot send
// headers.
func (x *exchange) fetchFile() {
	token := x.r.URL.Query().Get("token")
	_, ofDriver := secret.FetcherTask(token)
	_, _, ofExecutor := secret.FetcherExecutor(token)
	if ofDriver || ofExecutor {
		// Only a current view knows whether the token has expired.
		v, f := x.viewWith(func(*fsm.View) bool { return false })
		if f != nil {
			x.fail(f)
			return
		}
		if x.sendDriverFile(v, token) || x.sendExecutorFile(v, token) {
			return
		}
	}
	f := &failure{status: http.StatusNotFound,
		message: "This URL is wrong, or its driver has already started. To download a file of yours, use GET /v1/files/SHA256."}
	x.badToken = token != "" && x.auth == "" // a valid token may have asked for the wrong file
	x.auditToken(f)
	x.fail(f)
}

// sendDriverFile responds, and returns true, if the token entitles a driver to the file.
func (x *exchange) sendDriverFile(v *fsm.View, token string) bool {
	task, _ := secret.FetcherTask(token)
	d, found := v.Driver(fsm.DriverOfTask(task))
	if !found || !query.MayFetchFiles(d, task) || !secret.Matches(d.Current().FetchHash, token) {
		return false
	}
	x.caller = caller{user: d.User, auth: "driver " + d.ID}
	if slices.Contains(d.Files, x.arg) {
		x.sendUpload(x.arg)
		return true
	}
	desc, err := x.s.service.Description(d)
	return err == nil && x.sendBundle(fetch.FromConf(desc.Conf()))
}

// sendExecutorFile is like sendDriverFile, for an executor that has not started yet.
func (x *exchange) sendExecutorFile(v *fsm.View, token string) bool {
	appID, executorID, _ := secret.FetcherExecutor(token)
	a, found := v.App(appID)
	if !found || len(a.SecretHash) == 0 || !secret.Matches(secret.Hash(secret.OfExecutorFetcher(a.SecretHash, appID, executorID)), token) {
		return false
	}
	e, found := v.Executor(appID, executorID)
	d, _ := v.DriverOfFramework(a.Framework.ID)
	if !found || e.StartedMs != 0 || e.State.Terminal() || d == nil {
		return false
	}
	x.caller = caller{user: d.User, auth: "executor " + appID + "/" + executorID}
	desc, err := x.s.service.Description(d)
	if err != nil {
		return false
	}
	files := query.ExecutorFiles(v, d, desc.Conf())
	if slices.ContainsFunc(files, func(f fetch.File) bool { return f.SHA256 == x.arg }) {
		x.sendUpload(x.arg)
		return true
	}
	return x.sendBundle(files)
}

// sendBundle responds, and returns true, if the request is for the bundle of these files.
func (x *exchange) sendBundle(files fetch.Files) bool {
	u, unsupported := x.s.service.uploader.get()
	bundled, _ := files.Split()
	if x.arg != fetch.BundleID || len(bundled) == 0 || unsupported != nil {
		return false
	}
	defer x.releaseSlot()
	x.auditDownload()
	x.w.Header().Set("X-Content-Type-Options", "nosniff")
	x.w.Header().Set("Cache-Control", "no-store")
	w := &streamWriter{x: x}
	_, err := w.Write(nil)
	if err == nil && x.r.Method != http.MethodHead {
		err = fetch.WriteBundle(w, bundled, func(hash string) (io.ReadCloser, int64, error) { return u.Uploads().Open(x.r.Context(), hash) })
	}
	if err != nil {
		x.s.log.Warn("download of a bundle aborted", "err", err)
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	}
	return true
}
