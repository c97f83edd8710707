package nodeadmin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Operation is something that an operator can ask of a running cluster. Each front end offers it with a route and a command.
type Operation struct {
	// Name is the last segment of the dispatcher's path, and the name of its route.
	Name string
	// ReadOnly means that the operation changes nothing, so that its outcome is never in doubt.
	ReadOnly bool
	// DuringOutage means that a node executes the operation although the cluster does not serve.
	DuringOutage bool
	// Risk is what the operator must accept with --yes, and Consent is the help of that flag. Both are empty if there is none.
	Risk, Consent string
	// Run executes the operation on the node that has received it. The response is the result as JSON, or the cluster's
	// status if the result is nil. An error with console.ExitUsage means a malformed request.
	Run func(ctx context.Context, node *raftstore.Store, r Request) (result any, err error)
	// Print shows the response, and returns the command's error. The default prints the status.
	Print func(c Command, response []byte) error
}

// Request has the arguments of all operations. Its JSON is the body of a request to a service, whose nodes refuse
// fields that they don't know.
type Request struct {
	// ID and Address are the arguments of a command, in that order. ID names the subject, such as a member.
	ID      string `json:"id,omitempty"`
	Address string `json:"address,omitempty"`
	// NonVoter makes a joining node a non-voter. Otherwise, it gets a vote, unless it is already a non-voter and either
	// changes its address or has KeepVote.
	NonVoter bool `json:"nonVoter,omitempty"`
	// Messages are the IDs of the messages that a service should drop.
	Messages []string `json:"messages,omitempty"`
	// MixedBuilds switches a kind of a service on although its members run different builds.
	MixedBuilds bool `json:"mixedBuilds,omitempty"`
	// KeepVote is for a node that asks to join by itself, because it has no data.
	KeepVote bool `json:"-"`
	// Force removes a member although uploaded files are lost with it, and WithFiles includes those in a backup.
	Force, WithFiles bool `json:"-"`
	// AllowUnpaused restores a backup although a member may ignore the pause that follows.
	AllowUnpaused bool `json:"-"`

	// Out receives a backup. Archive returns the backup to restore, from its start.
	Out     io.Writer                 `json:"-"`
	Archive func() (io.Reader, error) `json:"-"`
}

// Operations has all operations by their names.
var Operations = map[string]*Operation{}

// declare adds op to Operations.
func declare(op Operation) *Operation {
	Operations[op.Name] = &op
	return &op
}

// The operations. The dispatcher's nodes execute the last three in their own way, because their backups have uploaded files, and
// their state says whether they are retired.
var (
	// Join adds a node to the cluster, or changes a member's address or vote.
	Join = declare(Operation{Name: "join", Run: withStatus(join)})

	// Remove removes a member, dead or alive.
	Remove = declare(Operation{Name: "remove", Run: withStatus(remove)})

	// Transfer hands leadership to a member, or to any other voter if the request has no ID.
	Transfer = declare(Operation{Name: "transfer", Run: withStatus(transfer)})

	// Verify compares the members' states. A difference is part of the result.
	Verify = declare(Operation{
		Name: "verify", ReadOnly: true, Print: printVerification,
		Run: func(ctx context.Context, node *raftstore.Store, _ Request) (any, error) { return node.Verify(ctx) },
	})

	// Purge has all members delete their history.
	Purge = declare(Operation{
		Name: "purge", Print: printPurged,
		Risk:    "this deletes the older snapshots and the log of every member, so that only backups lead back",
		Consent: "confirm that the nodes need no state or command from before now",
		Run:     func(ctx context.Context, node *raftstore.Store, _ Request) (any, error) { return node.Purge(ctx) },
	})

	// AcceptNewLogic ends the wait of a service in which no node has the last leader's state. The dispatcher never waits for that.
	AcceptNewLogic = declare(Operation{
		Name: "accept-new-logic", DuringOutage: true, Print: printAccepted,
		Risk: "commands that another build has acknowledged would get the outcomes of this one, which can undo them, and repeat " +
			"messages under new ids; that cannot happen if this release has the same logic for them, as when it only fixes a panic",
		Consent: "confirm that old commands may get other outcomes",
		Run: func(ctx context.Context, node *raftstore.Store, _ Request) (any, error) {
			atRisk, err := node.AcceptNewLogic(ctx)
			return acceptance{atRisk}, err
		},
	})

	// LiftRefusal lets a cluster whose memory is full accept all commands for a while.
	LiftRefusal = declare(Operation{
		Name:    "lift-refusal",
		Risk:    "for 15 minutes, nothing keeps the nodes from running out of memory; first stop the clients that add data",
		Consent: "confirm that the nodes may run out of memory",
		Run:     withStatus(func(ctx context.Context, node *raftstore.Store, _ Request) error { return node.LiftRefusal(ctx) }),
	})

	// Backup writes an archive of the state; see Command.Backup.
	Backup = declare(Operation{
		Name: "snapshot", ReadOnly: true,
		Run: withStatus(func(ctx context.Context, node *raftstore.Store, r Request) error {
			return node.SaveSnapshot(ctx, r.Out)
		}),
	})

	// Restore replaces the state with an archive; see Command.Restore.
	Restore = declare(Operation{
		Name: "restore", Consent: "confirm that you want to replace the state",
		Run: withStatus(func(ctx context.Context, node *raftstore.Store, r Request) error {
			archive, err := r.Archive()
			if err != nil {
				return err
			}
			if r.AllowUnpaused {
				return node.RestoreAllowingUnpaused(ctx, archive)
			}
			return node.RestoreSnapshot(ctx, archive)
		}),
	})

	// Reinstate takes back the Mesos frameworks that the cluster has left to another.
	Reinstate = declare(Operation{
		Name:    "reinstate",
		Risk:    "if another cluster or dispatcher has had the framework, this kills and repeats its tasks; stop that one first",
		Consent: "confirm that this cluster should own the framework",
		Run:     withStatus(func(ctx context.Context, node *raftstore.Store, _ Request) error { return node.Reinstate(ctx) }),
	})
)

// withStatus returns the Run of an operation that has no result of its own.
func withStatus(
	run func(context.Context, *raftstore.Store, Request) error,
) func(context.Context, *raftstore.Store, Request) (any, error) {
	return func(ctx context.Context, node *raftstore.Store, r Request) (any, error) {
		return nil, run(ctx, node, r)
	}
}

// printPurged lists the members, and the copies that may still have their history.
func printPurged(c Command, response []byte) error {
	var members []raftstore.Purged
	if err := json.Unmarshal(response, &members); err != nil {
		return fmt.Errorf("the members were purged, but their response cannot be read: %w", err)
	}
	for _, m := range members {
		fmt.Fprintf(c.Out, "%s: purged\n", console.Plain(m.ID))
		for _, path := range m.Copies {
			fmt.Fprintf(c.Out, "%s: not deleted: %s\n", console.Plain(m.ID), console.Plain(path))
		}
	}
	fmt.Fprintln(c.Messages, "note: the nodes still have the results and keyed commands that are younger than Config.KeyRetention, "+
		"and don't know of backups that were saved by hand or by a restore")
	return nil
}

// acceptance is the result of AcceptNewLogic.
type acceptance struct {
	AtRisk string `json:"atRisk"` // see raftstore.Store.AcceptNewLogic
}

// printAccepted says which outcomes may have changed.
func printAccepted(c Command, response []byte) error {
	var a acceptance
	switch err := json.Unmarshal(response, &a); {
	case err != nil:
		return fmt.Errorf("the cluster serves, but its response cannot be read: %w", err)
	case a.AtRisk == "":
		fmt.Fprintln(c.Out, "the cluster serves with the last leader's state, so there was nothing to accept")
	default:
		fmt.Fprintf(c.Out, "the cluster serves; the outcomes of %s may have changed\n", console.Plain(a.AtRisk))
	}
	return nil
}
