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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file serves the status of the cluster and its administration: members, leadership, the Mesos framework and
// backups. It also serves the list of Mesos agents.

// Admin has the operations on a node's Raft cluster. All of them require the same access as a state change, even the
// snapshot, because it contains every submission.
type Admin interface {
	// Administer executes the operation with the name of its route, such as "join" or "verify". The result is the body of
	// the response, or nil for the status of the cluster.
	Administer(ctx context.Context, name string, c api.ClusterChange) (result any, err error)
	// SaveSnapshot writes an archive of the whole state to w, optionally with the uploaded files.
	SaveSnapshot(ctx context.Context, w io.Writer, withFiles bool) error
	// RestoreSnapshot replaces the whole state with the archive in r. It calls accepted with the size of each uploaded
	// file before it reads that file. allowUnpaused is the header api.AllowUnpausedHeader.
	RestoreSnapshot(ctx context.Context, r io.Reader, allowUnpaused bool, accepted func(size int64)) error
}

// admin returns Config.Admin, or else the response to a request that needs it.
func (x *exchange) admin() (Admin, *failure) {
	if x.srv.cfg.Admin == nil {
		return nil, notImplemented("This node does not support cluster administration.")
	}
	return x.srv.cfg.Admin, nil
}

// getCluster handles GET /v1/cluster from this node's own data, whether or not it is the leader.
func (x *exchange) getCluster() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	x.replyCluster()
}

// replyCluster responds with the status of the cluster. It doesn't call admit, because it also concludes administrative
// changes, and a change that has been made must not be reported as rejected. Only operators see the names of expiring
// tokens.
func (x *exchange) replyCluster() {
	c, err := x.srv.service.Cluster(x.r.Context())
	if err != nil {
		x.failWith(err)
		return
	}
	if c.Framework.State != string(fsm.FrameworkSubscribed) && !c.Framework.Retired {
		c.Framework.Problem = cmp.Or(query.Redact(x.srv.service.MesosProblem(x.r.Context())), c.Framework.Problem)
	}
	if !x.role.Includes(fsm.RoleOperate) {
		for i := range c.ExpiringTokens {
			c.ExpiringTokens[i].Name = ""
		}
	}
	x.replyJSON(c)
}

// getJournal handles GET /v1/cluster/events from this node's local state, because the journal is needed most when there
// is no leader.
func (x *exchange) getJournal() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(api.Journal{Events: query.Journal(v, x.role.Includes(fsm.RoleOperate))})
}

// listAgents handles GET /v1/agents from this node's own data, whether or not it is the leader.
func (x *exchange) listAgents() {
	parameters := x.r.URL.Query()
	f := x.admit()
	if f == nil && x.srv.cfg.Agents == nil {
		f = &failure{status: http.StatusNotImplemented, message: "This node does not list agents."}
	}
	if f = cmp.Or(f, rejectUnknown(parameters, "state", "q", "excluded", "limit", "cursor")); f != nil {
		x.fail(f)
		return
	}
	list, err := x.srv.cfg.Agents(x.r.Context(), x.reader(), parameters)
	if err != nil {
		x.fail(badRequest("%v", err))
		return
	}
	x.replyJSON(list)
}

// administer handles the routes below /v1/cluster that only pass their request to Admin.Administer.
func (x *exchange) administer() { x.changeCluster(x.callAdmin) }

// callAdmin executes the operation of the route.
func (x *exchange) callAdmin(ctx context.Context, c api.ClusterChange) (any, error) {
	return x.srv.cfg.Admin.Administer(ctx, x.route.name, c)
}

// verify handles POST /v1/cluster/verify. It ignores the body. It changes nothing, so its errors are classified as those of a read.
func (x *exchange) verify() {
	if _, f := x.admin(); f != nil {
		x.fail(f)
		return
	}
	ctx, cancel := context.WithTimeout(x.r.Context(), api.ClusterChangeLimit)
	defer cancel()
	verification, err := x.callAdmin(ctx, api.ClusterChange{})
	if err != nil {
		x.fail(classify(err, false))
		return
	}
	x.replyJSON(verification)
}

// join handles POST /v1/cluster/join, and tells the journal what the node has become.
func (x *exchange) join() {
	x.changeCluster(func(ctx context.Context, c api.ClusterChange) (any, error) {
		_, err := x.callAdmin(ctx, c)
		x.journalChange = "voter at " + c.Raft
		if c.NonVoter || (err == nil && x.isNonVoter(ctx, c.ID)) { // a non-voter that has moved stays one
			x.journalChange = "non-voter at " + c.Raft
		}
		return nil, err
	})
}

// isNonVoter reports whether this node knows the member with this id as a non-voter.
func (x *exchange) isNonVoter(ctx context.Context, id string) bool {
	c, err := x.srv.service.Cluster(ctx)
	return err == nil && slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == id && !n.Voter })
}

// remove handles POST /v1/cluster/remove. Unless the request is forced, it fails if an uploaded file would be lost with
// the node.
func (x *exchange) remove() {
	x.changeCluster(func(ctx context.Context, c api.ClusterChange) (any, error) {
		if files := x.srv.cfg.Uploads; files != nil && !c.Force {
			if err := files.CheckRemoval(ctx, c.ID); err != nil {
				return nil, err
			}
		}
		return x.callAdmin(ctx, c)
	})
}

// retire handles POST /v1/cluster/retire.
func (x *exchange) retire() { x.setRetired(true) }

// reinstate handles POST /v1/cluster/reinstate, which undoes retire.
func (x *exchange) reinstate() { x.setRetired(false) }

// setRetired retires the cluster, so that it leaves its Mesos framework to another dispatcher, or undoes that.
func (x *exchange) setRetired(retired bool) {
	x.changeCluster(func(ctx context.Context, c api.ClusterChange) (any, error) {
		return nil, x.srv.service.Retire(ctx, dispatcher.Retirement{Undo: !retired, Force: c.Force})
	})
}

// resetFramework handles POST /v1/cluster/reset-framework.
func (x *exchange) resetFramework() {
	x.changeCluster(func(ctx context.Context, _ api.ClusterChange) (any, error) {
		return nil, x.srv.service.ResetFramework(ctx)
	})
}

// changeCluster reads an api.ClusterChange, and passes it to apply with a timeout. It responds with the result, or with the
// status of the cluster if that is nil.
func (x *exchange) changeCluster(apply func(context.Context, api.ClusterChange) (any, error)) {
	c, f := x.readClusterChange()
	_, unsupported := x.admin()
	if f = cmp.Or(f, unsupported); f != nil {
		x.fail(f)
		return
	}
	x.target = cmp.Or(c.ID, c.To)
	ctx, cancel := context.WithTimeout(x.r.Context(), api.ClusterChangeLimit)
	defer cancel()
	switch result, err := apply(ctx, c); {
	case err != nil:
		x.failAdmin(err)
	case result != nil:
		x.replyJSON(result)
	default:
		x.replyCluster()
	}
}

// readClusterChange decodes the body, which may be empty.
func (x *exchange) readClusterChange() (c api.ClusterChange, _ *failure) {
	body, release, f := x.readBody()
	if f != nil {
		return c, f
	}
	defer release()
	if err := json.Unmarshal(body, &c); err != nil && len(body) > 0 {
		return c, badRequest("%v", err)
	}
	return c, nil
}

// failAdmin sends the error response to an administrative request. An error that classify doesn't recognize is taken as
// the log's reason to reject the change, and gets status 409 instead of 500. If the change may have been made anyway,
// the response says so.
func (x *exchange) failAdmin(err error) {
	f := classify(err, true)
	if console.ExitCode(err) == console.ExitUsage {
		f = badRequest("%v", err)
	} else if f.status == http.StatusInternalServerError {
		f = refuse(http.StatusConflict, err.Error())
	}
	if errors.Is(err, raftstore.ErrUnknownMember) {
		f.code = refusal.UnknownMember.Code
	}
	x.fail(f)
}

// saveSnapshot handles GET /v1/cluster/snapshot, which streams an archive of the whole state. A client that accepts
// httpclient.ChecksummedType gets the archive with a checksum.
func (x *exchange) saveSnapshot() {
	a, f := x.admin()
	if f != nil {
		x.fail(f)
		return
	}
	w := &streamWriter{x: x}
	save := func(w io.Writer) error { return x.writeBackup(a, w) }
	if strings.HasPrefix(x.r.Header.Get("Accept"), httpclient.ChecksummedType) {
		w.mediaType, save = httpclient.ChecksummedType, httpclient.WithArchiveChecksum(save)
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
	return a.SaveSnapshot(x.r.Context(), w, withFiles)
}

// restoreSnapshot handles POST /v1/cluster/restore, which replaces the whole state with the archive in the body.
func (x *exchange) restoreSnapshot() {
	a, f := x.admin()
	if f != nil {
		x.fail(f)
		return
	}
	r := &streamReader{x: x, remaining: maxArchiveBytes} // uploaded files don't count toward that
	allowUnpaused := x.r.Header.Get(api.AllowUnpausedHeader) == "true"
	if err := a.RestoreSnapshot(x.r.Context(), r, allowUnpaused, func(size int64) { r.remaining += size }); err != nil {
		if errors.Is(err, raftstore.ErrOutcomeUnknown) {
			// Record the restore in the journal anyway. Nothing else would explain the changes that it may have undone.
			x.unconfirmed = true
			x.journalDetail = "unconfirmed: the request ended before its outcome was known"
		}
		x.failAdmin(err)
		return
	}
	x.replyCluster()
}

// maxArchiveBytes is the maximum size of an archive to restore, in bytes.
const maxArchiveBytes = 8 << 30
