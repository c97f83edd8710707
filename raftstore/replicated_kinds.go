package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Kinds has the kinds of command of a program with a state of type S. Each kind is a function with its own types of
// arguments and results:
//
//	var kinds raftstore.Kinds[ledger]
//	var deposit = raftstore.Register(&kinds, "deposit", (*ledger).deposit)
//
//	node, err := raftstore.Replicate(ctx, cfg, kinds.Apply)
//	balance, err := deposit.Do(ctx, node, payment{Account: "alice", Cents: 700})
//
// The zero value has no kinds. Register all of them before you start a node.
type Kinds[S any] struct{ all []*typed.Kind }

// Node is a Replicated whose apply function is Kinds.Apply. It has all methods of Store too, but a service needs only a few:
//
//   - [Kind.Do] and [Kind.DoWithKey] execute a command on it.
//   - [Replicated.Read] reads the latest state.
//   - [Replicated.Wait] waits for a state. [Replicated.ReadWithIndex] and [Replicated.Watch] follow the commands.
//   - [Store.RunWhileLeader] runs work that only one node may do.
//   - [Store.Failed] and [Store.Err] tell when and why it has stopped by itself, and [Store.Close] stops it.
//
// Most of the others are for operators, and package operator offers them as routes and commands.
type Node[S any] = Replicated[S, Command, any]

// Apply executes a command with the function of its kind. Pass it wherever an apply function is needed, such as to
// Replicate, MachineFor, storetest.Replicate or a backend.Program.
//
// You may wrap it in a function that does something for every command. That function must pass every command on, and no
// command of its own, which would not follow Kind.Since.
// To learn the kinds, a node calls it once at the start, with a command that has no kind and a state that it discards.
func (k *Kinds[S]) Apply(state *S, c Command) (any, error) {
	return typed.ApplyKind(k.all, state, &c.command)
}

// Kind is a kind of command with arguments of type A and results of type R; see Register.
type Kind[S, A, R any] struct{ kindHandle }

// Register adds a kind of command. apply follows the rules of Replicate, and A may embed Timed or Dated. The name is
// stored in the log, so it must never change, and later releases must keep registering it. It has 1 to 64 of
// [A-Za-z0-9._/-]. Register panics if the name is invalid or taken, or if there are already 256 kinds.
//
// A command is refused with ErrTooOld until all members know its kind, so adding a kind needs no new Config.Version.
//
// Go rejects a variable whose value refers to itself. So if apply uses its own Kind, for example to set a timer that
// repeats, declare the variable without a value, and call Register in an init function.
func Register[S, A, R any](kinds *Kinds[S], name string, apply func(*S, A) (R, error)) Kind[S, A, R] {
	if err := typed.CheckKind(name, kinds.all); err != nil {
		panic(err)
	}
	kind := typed.KindOf(name, apply)
	kind.SetTime, _ = useTimes(new(typed.Program), kind.Args) // Replicate reports the error
	kinds.all = append(kinds.all, kind)
	return Kind[S, A, R]{inside.Wrap(kind)}
}

// Since changes the logic of a kind, and returns the kind. Once all members have at least this Config.Version, apply takes
// the place of the previous function:
//
//	var place = raftstore.Register(&kinds, "place", (*shop).oldPlace).Since(3, (*shop).newPlace)
//
// The change happens at the same log entry on all nodes, and earlier commands are always replayed with the previous function.
// A timer's command gets the function that is in force when it fires. A command that you pass to Kinds.Apply yourself, as in
// a unit test, gets the latest. Status.OldLogic says when the previous function can be deleted.
//
// Call Since before you start a node. It panics unless version is at least 2, and higher than that of any earlier call.
func (k Kind[S, A, R]) Since(version uint32, apply func(*S, A) (R, error)) Kind[S, A, R] {
	typed.ChangeLogic(inside.Unwrap(k), version, apply)
	return k
}

// FreesMemory marks a kind whose commands delete data, and returns the kind. They are accepted while others get ErrMemoryFull.
// Call it before you start a node.
func (k Kind[S, A, R]) FreesMemory() Kind[S, A, R] {
	inside.Unwrap(k).FreesMemory = true
	return k
}

// Do is Replicated.Do for a command of this kind. It also returns ErrTooOld until all members know the kind.
func (k Kind[S, A, R]) Do(ctx context.Context, node *Node[S], args A) (R, error) {
	result, err := node.Do(ctx, k.Command(args))
	r, _ := result.(R) // zero after an error
	return r, err
}

// DoWithKey is Replicated.DoWithKey for a command of this kind. All kinds share the keys.
func (k Kind[S, A, R]) DoWithKey(ctx context.Context, node *Node[S], key string, args A) (R, error) {
	result, err := node.DoWithKey(ctx, key, k.Command(args))
	r, _ := result.(R)
	return r, err
}

// DoAll is Replicated.DoAll for commands of this kind. To mix kinds, pass Commands to the node's own DoAll.
func (k Kind[S, A, R]) DoAll(ctx context.Context, node *Node[S], args []A) ([]Outcome[R], error) {
	commands := make([]Command, len(args))
	for i := range args {
		commands[i] = k.Command(args[i])
	}
	untyped, err := node.DoAll(ctx, commands)
	outcomes := make([]Outcome[R], len(untyped))
	for i, o := range untyped {
		outcomes[i].Result, _ = o.Result.(R)
		outcomes[i].Err = o.Err
	}
	return outcomes, err
}

// Command returns a command of this kind, for Timers, Replicated.DoAll or a backend.Program. Its result has the type R.
// If JSON would lose a part of args, or they are nested more than 1,000 levels deep, sending the command fails with
// ErrDataLoss. In a timer, such a command keeps the state from being saved as a snapshot until it has fired.
func (k Kind[S, A, R]) Command(args A) Command { return Command{inside.Unwrap(k).NewCommand(&args)} }

// Command is a command of any kind; see Kind.Command. A state may hold such commands only in its Timers.
type Command struct{ command }

// command lets Command embed the implementation without exporting a field.
type command = typed.Command

// Kind returns the name of the command's kind.
func (c Command) Kind() string { return c.StoredKind }

// Args returns the arguments, in the type that the kind was registered with. Inside a conversion of the state, it
// returns nil: copy the timers' commands as they are, and they are converted afterward.
func (c Command) Args() any { return typed.ArgsOf(&c.command) }

// findKinds completes a program whose commands have the type Command: it discovers the registered kinds, and records the
// timestamps and outboxes that they need.
func findKinds(p *typed.Program) error {
	if p.Result != reflect.TypeFor[any]() {
		return errors.New("raftstore: an apply function that takes a Command must have the result type any, " +
			"and return the result of Kinds.Apply")
	}
	err := p.FindKinds()
	p.LogTime = true // so that a later release can add timers, or a kind with Timed
	for _, k := range p.Kinds {
		_, timeErr := useTimes(p, k.Args)
		err = cmp.Or(err, timeErr)
		if k.Outbox != nil {
			p.Outboxes = append(p.Outboxes, k.Outbox)
		}
	}
	// Recorded outcomes must not depend on the order of registration.
	slices.SortFunc(p.Outboxes, func(a, b *typed.Outbox) int { return cmp.Compare(a.Name, b.Name) })
	return err
}

// A member would stop at a command whose kind it does not know. So before a node sends a command, it checks that all
// members have announced its kind in their hellos. The leader also records in the log which kinds all members know. From
// then on, a member that is down no longer holds such commands back.

// askKindsTimeout is how long a command waits for a member that is not connected to say which kinds it has.
const askKindsTimeout = time.Second

// checkKinds checks each kind among the commands of req once, and records those that cannot be sent in req.rejectedKinds.
func (r *replicated) checkKinds(ctx context.Context, req *request) {
	checked := make([]string, 0, 8)
	for i := range req.count {
		command, _, _ := req.at(i)
		name := command.(*Command).Kind()
		if slices.Contains(checked, name) {
			continue
		}
		checked = append(checked, name)
		if err := r.checkKind(ctx, name); err != nil {
			if req.rejectedKinds == nil {
				req.rejectedKinds = map[string]error{}
			}
			req.rejectedKinds[name] = err
		}
	}
}

// checkKind returns an error unless all members know a kind. Even after the log has recorded that, it checks the connected
// members, because one of them may have been rolled back.
func (r *replicated) checkKind(ctx context.Context, name string) error {
	if !slices.ContainsFunc(r.machine.program.Kinds, func(k *typed.Kind) bool { return k.Name == name }) {
		return fmt.Errorf("%w: this node does not know the kind %q; register it with the Kinds that the node was started with", ErrTooOld, name)
	}
	recorded := r.machine.InUse(typed.FeatureOfKind(name))
	if !recorded {
		if err := r.linearize(ctx); err != nil { // this node may lag, also in its list of members
			return err
		}
		recorded = r.machine.InUse(typed.FeatureOfKind(name))
	}
	for _, srv := range r.node.Servers() {
		p := raftnode.PeerOf(srv)
		m, _ := r.liveness.Member(p.ID)
		switch {
		case p.ID == r.cfg.NodeID, typed.HasKind(m.Hello.KindHashes, name): // the member knows the kind
		case recorded && !m.Up: // the log's record stands in for a member that is down
		case m.Up:
			return unknownKindError(p.ID, name)
		default:
			if err := r.askForKind(ctx, p, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// askForKind returns an error unless a member that this node is not connected to confirms that it knows a kind. The member
// may just have started, or been upgraded.
func (r *replicated) askForKind(ctx context.Context, p raftnode.Peer, name string) error {
	ctx, cancel := context.WithTimeout(ctx, askKindsTimeout)
	defer cancel()
	hello, err := r.liveness.Probe(ctx, p)
	// The next check would reject an empty hello too, but with the wrong advice.
	if err != nil {
		return fmt.Errorf("%w: %s does not respond, and may not know the kind %q; start it with this release, or remove it",
			ErrTooOld, p.ID, name)
	}
	if !typed.HasKind(hello.KindHashes, name) {
		return unknownKindError(p.ID, name)
	}
	return nil
}

// unknownKindError returns the error for a member that has said that it does not know a kind.
func unknownKindError(id, name string) error {
	return fmt.Errorf("%w: %s does not know the kind %q; upgrade it first", ErrTooOld, id, name)
}

// recordKinds is a leader task that writes to the log which kinds all members know. It returns once the log has all of this
// node's kinds.
func (r *replicated) recordKinds(ctx context.Context, _ uint64) error {
	for {
		var known []string
		complete := true
		for _, k := range r.machine.program.Kinds {
			if r.machine.InUse(typed.FeatureOfKind(k.Name)) {
				continue
			}
			complete = false
			if r.allHaveKind(k.Name) {
				known = append(known, k.Name)
			}
		}
		if len(known) > 0 {
			_, _ = r.ProposeLocal(ctx, typed.KindsEntry(known)) // after an error, the next iteration tries again
		}
		if complete || !retry.Sleep(ctx, liveness.EchoInterval/10) {
			return nil
		}
	}
}

// allHaveKind reports whether all other members have said that they know a kind.
func (r *replicated) allHaveKind(name string) bool {
	for _, srv := range r.node.Servers() {
		m, _ := r.liveness.Member(string(srv.ID))
		if string(srv.ID) != r.cfg.NodeID && !typed.HasKind(m.Hello.KindHashes, name) {
			return false
		}
	}
	return true
}
