package operator

import "github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"

// routes has the method and the path of each operation, for both the handler and the client. The request is the JSON of a
// nodeadmin.Request, unless the path has its ID, or the body is an archive.
var routes = map[*nodeadmin.Operation]string{
	nodeadmin.Join:      "POST /cluster/members",
	nodeadmin.Remove:    "DELETE /cluster/members/{id}",
	nodeadmin.Transfer:  "POST /cluster/leader",
	nodeadmin.Verify:    "POST /cluster/verify",
	nodeadmin.Purge:     "POST /cluster/purge",
	nodeadmin.Backup:    "GET /cluster/backup",
	nodeadmin.Restore:   "POST /cluster/restore",
	nodeadmin.Reinstate: "POST /cluster/reinstate",

	nodeadmin.AcceptNewLogic: "POST /cluster/accept-new-logic",
	nodeadmin.LiftRefusal:    "POST /cluster/lift-refusal",

	pauseOperation:  "POST /cluster/pause",
	planOperation:   "GET /cluster/resume",
	resumeOperation: "POST /cluster/resume",
	dropOperation:   "POST /cluster/drop",

	disableOperation: "POST /cluster/disable",
	enableOperation:  "POST /cluster/enable",
}

// The query parameters of the routes.
const (
	keepVoteParameter      = "keepVote"      // nodeadmin.Request.KeepVote
	allowUnpausedParameter = "allowUnpaused" // nodeadmin.Request.AllowUnpaused
	checksumParameter      = "sha256"        // makes the node append a backup's SHA-256 to it
)
