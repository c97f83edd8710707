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

// This file serves uploaded files to Mesos' fetcher, which authenticates with a token for one task.

// fetchFile handles GET /v1/files/{sha256}/fetch, from which Mesos' fetcher downloads the files of a driver or an
// executor. The token is in the query, because the fetcher cannot send headers. Mesos writes the URL to the task's
// stderr, so the token is valid only until the task starts. A wrong token and a wrong file get the same response.
func (x *exchange) fetchFile() {
	token := x.r.URL.Query().Get("token")
	_, ofDriver := secret.FetcherTask(token)
	_, _, ofExecutor := secret.FetcherExecutor(token)
	if ofDriver || ofExecutor {
		// Only a current view knows whether the token has expired.
		v, f := x.currentView()
		if f != nil {
			x.fail(f)
			return
		}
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
	u, unsupported := x.srv.service.uploader.get()
	bundled, _ := files.Split()
	if x.target != fetch.BundleID || len(bundled) == 0 || unsupported != nil {
		return false
	}
	defer x.releaseSlot()
	x.auditDownload()
	x.w.Header().Set("X-Content-Type-Options", "nosniff")
	x.w.Header().Set("Cache-Control", "no-store")
	w := &streamWriter{x: x}
	_, err := w.Write(nil)
	if err == nil && x.r.Method != http.MethodHead {
		open := func(hash string) (io.ReadCloser, int64, error) { return u.Uploads().Open(x.r.Context(), hash) }
		err = fetch.WriteBundle(w, bundled, open)
	}
	if err != nil {
		x.srv.log.Warn("download of a bundle aborted", "err", err)
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	}
	return true
}
