package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Admin has the operations for operators. If a Dispatcher implements it, it
// serves the routes below /v1/cluster/. All of them require the same access as a
// state change, even the snapshot, because it contains every submission.
type Admin interface {
	Join(ctx context.Context, id, raftAddr string, voter bool) error
	Remove(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	ResetFramework(ctx context.Context) error
	SaveSnapshot(ctx context.Context, w io.Writer) error
	RestoreSnapshot(ctx context.Context, r io.Reader) error
	// Record adds an event to the journal. It must not block.
	Record(e *fsm.ClusterEvent)
}

// Verifier compares the nodes' states. If a Dispatcher implements it, it serves /v1/cluster/verify.
type Verifier interface {
	Verify(ctx context.Context) (api.Verification, error)
}

func (x *exchange) verify() {
	v, f := x.s.service.verifier.get()
	if f != nil {
		x.fail(f)
		return
	}
	ctx, cancel := context.WithTimeout(x.r.Context(), api.ClusterChangeLimit)
	defer cancel()
	out, err := v.Verify(ctx)
	if err != nil {
		x.fail(classify(err, false))
		return
	}
	x.replyJSON(out)
}

func (x *exchange) join() {
	x.change(func(ctx context.Context, a Admin, c *api.ClusterChange) error {
		err := a.Join(ctx, c.ID, c.Raft, !c.NonVoter)
		x.changed = "voter at " + c.Raft
		if c.NonVoter || (err == nil && x.lacksVote(ctx, c.ID)) { // a non-voter that has moved stays one
			x.changed = "non-voter at " + c.Raft
		}
		return err
	}, "id", "raft")
}

func (x *exchange) lacksVote(ctx context.Context, id string) bool {
	c, err := x.s.service.Cluster(ctx)
	return err == nil && slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == id && !n.Voter })
}

func (x *exchange) remove() {
	x.change(func(ctx context.Context, a Admin, c *api.ClusterChange) error {
		if keeper, unsupported := x.s.service.uploader.get(); unsupported == nil && !c.Force {
			if err := keeper.Uploads().CheckRemoval(ctx, c.ID); err != nil {
				return err
			}
		}
		return a.Remove(ctx, c.ID)
	}, "id")
}

func (x *exchange) retire()    { x.setRetired(true) }
func (x *exchange) reinstate() { x.setRetired(false) }

func (x *exchange) setRetired(retired bool) {
	x.change(func(ctx context.Context, _ Admin, c *api.ClusterChange) error {
		op := dispatcher.Operation{Retirement: &dispatcher.Retirement{Undo: !retired, Force: c.Force}}
		_, err := x.s.service.perform(ctx, op, dispatcher.Request{}, "This node cannot retire its cluster as requested.")
		return err
	})
}

func (x *exchange) transfer() {
	x.change(func(ctx context.Context, a Admin, c *api.ClusterChange) error { return a.Transfer(ctx, c.To) })
}

func (x *exchange) resetFramework() {
	x.change(func(ctx context.Context, a Admin, _ *api.ClusterChange) error { return a.ResetFramework(ctx) })
}

// change reads the requested change, makes it, and replies with the resulting cluster.
func (x *exchange) change(do func(context.Context, Admin, *api.ClusterChange) error, wanted ...string) {
	c, f := x.readChange(wanted)
	a, unsupported := x.s.service.admin.get()
	if f = cmp.Or(f, unsupported); f != nil {
		x.fail(f)
		return
	}
	x.arg = cmp.Or(c.ID, c.To)
	ctx, cancel := context.WithTimeout(x.r.Context(), api.ClusterChangeLimit)
	defer cancel()
	if err := do(ctx, a, c); err != nil {
		x.failAdmin(err)
		return
	}
	x.replyCluster()
}

func (x *exchange) readChange(wanted []string) (*api.ClusterChange, *failure) {
	body, release, f := x.body()
	if f != nil {
		return nil, f
	}
	defer release()
	c := new(api.ClusterChange)
	if len(body) > 0 {
		if err := json.Unmarshal(body, c); err != nil {
			return nil, badRequest("%v", err)
		}
	}
	for _, field := range wanted {
		if field == "id" && c.ID == "" || field == "raft" && c.Raft == "" {
			return nil, badRequest("'%s' is missing", field)
		}
	}
	return c, nil
}

// failAdmin replies with the reason why the log refused a change. If the change
// may have been made anyway, the reply says so; otherwise, nothing has changed.
func (x *exchange) failAdmin(err error) {
	f := classify(err, true)
	if f.status == http.StatusInternalServerError {
		f = &failure{status: http.StatusConflict, message: err.Error(), outcome: notExecuted}
	}
	x.fail(f)
}

// saveSnapshot streams an archive of the whole state.
func (x *exchange) saveSnapshot() {
	a, f := x.s.service.admin.get()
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
		x.s.log.Warn("snapshot aborted", "err", err)
		x.outcome = outcomeUnknown
		panic(http.ErrAbortHandler) // so that the client does not mistake it for complete
	default:
		x.failAdmin(err)
	}
}

// streamWriter sends a body of unknown length and extends the deadline for each part.
type streamWriter struct {
	x         *exchange
	begun     bool
	mediaType string // optional
}

func (w *streamWriter) Write(p []byte) (int, error) {
	if !w.begun {
		w.begun = true
		w.x.status = http.StatusOK
		w.x.w.Header().Set("Content-Type", cmp.Or(w.mediaType, "application/octet-stream"))
	}
	w.x.setWriteDeadline()
	return w.x.w.Write(p)
}

// restoreSnapshot replaces the whole state with an archive.
func (x *exchange) restoreSnapshot() {
	a, f := x.s.service.admin.get()
	if f != nil {
		x.fail(f)
		return
	}
	if err := x.restoreBackup(a); err != nil {
		if errors.Is(err, raftstore.ErrOutcomeUnknown) { // nothing else would explain the changes that it may have undone
			x.detail = unconfirmed
		}
		x.failAdmin(err)
		return
	}
	x.replyCluster()
}

// maxArchive is the maximum size of an archive to restore, in bytes.
const maxArchive = 8 << 30

type streamReader struct {
	x    *exchange
	left int64
}

func (r *streamReader) Read(p []byte) (int, error) {
	if r.left <= 0 {
		return 0, errors.New("the archive is too large")
	}
	limits := r.x.s.cfg.Limits
	// This fails if the writer has no connection, and then there is no deadline to set.
	_ = http.NewResponseController(r.x.w).SetReadDeadline(time.Now().Add(limits.ReadTimeout))
	n, err := r.x.r.Body.Read(p)
	r.left -= int64(n)
	return n, err
}
