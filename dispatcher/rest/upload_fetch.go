package rest

import (
	"io"
	"net/http"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
)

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
