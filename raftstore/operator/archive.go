package operator

import (
	"io"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
)

// withChecksum is a query parameter that appends the archive's SHA-256 to it.
const withChecksum = "sha256"

func (h *handler) backup(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // a server's timeout is meant for small responses
	out := &archiveWriter{w: w}
	save := func(w io.Writer) error { return h.node.SaveSnapshot(r.Context(), w) }
	if r.URL.Query().Has(withChecksum) {
		save = checksummed.WithChecksum(save)
	}
	err := save(out)
	h.audit(r, "", err)
	switch {
	case err == nil:
	case out.begun:
		panic(http.ErrAbortHandler) // so that the client does not mistake the archive for complete
	default:
		fail(w, err)
	}
}

type archiveWriter struct {
	w     http.ResponseWriter
	begun bool
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	if !a.begun {
		a.begun = true
		a.w.Header().Set("Content-Type", "application/octet-stream")
	}
	return a.w.Write(p)
}

func (h *handler) restore(r *http.Request) (string, error) {
	return "", h.node.RestoreSnapshot(r.Context(), r.Body)
}
