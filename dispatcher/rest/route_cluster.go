package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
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

// cluster handles GET /v1/cluster from this node's own data, whether or not it is the leader.
func (x *exchange) cluster() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	x.replyCluster()
}

// replyCluster describes the cluster. It needs no admission, because a change that has been made must not be
// reported as refused.
func (x *exchange) replyCluster() {
	c, err := x.s.service.Cluster(x.r.Context())
	if err != nil {
		x.failWith(err)
		return
	}
	if c.Framework.State != string(fsm.FrameworkSubscribed) && !c.Framework.Retired {
		c.Framework.Problem = cmp.Or(query.Redact(x.s.service.MesosProblem(x.r.Context())), c.Framework.Problem)
	}
	if !x.role.Includes(fsm.RoleOperate) {
		for i := range c.ExpiringTokens {
			c.ExpiringTokens[i].Name = ""
		}
	}
	x.replyJSON(c)
}

// journal handles GET /v1/cluster/events from this node's local state, because the journal is needed most when
// there is no leader.
func (x *exchange) journal() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	v, err := x.s.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(api.Journal{Events: query.Journal(v, x.role.Includes(fsm.RoleOperate))})
}

// agents handles GET /v1/agents from this node's own data, whether or not it is the leader.
func (x *exchange) agents() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	if x.s.cfg.Agents == nil {
		x.fail(&failure{status: http.StatusNotImplemented, message: "This node does not list agents."})
		return
	}
	parameters := x.r.URL.Query()
	for name := range parameters {
		if !slices.Contains([]string{"state", "q", "excluded", "limit", "cursor", "consistency"}, name) {
			x.fail(badRequest("unknown parameter '%s'", wording.Truncate(name)))
			return
		}
	}
	list, err := x.s.cfg.Agents(x.r.Context(), parameters)
	if err != nil {
		x.fail(badRequest("%v", err))
		return
	}
	x.replyJSON(list)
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

func (x *exchange) retire() { x.setRetired(true) }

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

// writeBackup writes a backup, with the uploaded files if the query asks for them.
func (x *exchange) writeBackup(a Admin, w io.Writer) error {
	wanted, err := strconv.ParseBool(cmp.Or(x.r.URL.Query().Get("files"), "false"))
	if err != nil {
		return badRequest("'files' must be true or false")
	}
	if u, unsupported := x.s.service.uploader.get(); wanted && unsupported == nil {
		return u.SaveWithFiles(x.r.Context(), w)
	}
	return a.SaveSnapshot(x.r.Context(), w)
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

// restoreBackup restores the backup in the body. Its uploaded files don't count toward maxArchive.
func (x *exchange) restoreBackup(a Admin) error {
	r := &streamReader{x: x, left: maxArchive}
	if u, unsupported := x.s.service.uploader.get(); unsupported == nil {
		return u.RestoreWithFiles(x.r.Context(), r, func(size int64) { r.left += size })
	}
	return a.RestoreSnapshot(x.r.Context(), r)
}
