package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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

// Node is a Replicated whose apply function is Kinds.Apply.
type Node[S any] = Replicated[S, Command, any]

// Apply executes a command with the function of its kind. Pass it wherever an apply function is needed, such as to
// Replicate, MachineFor, storetest.Replicate or a backend.Program.
//
// You may wrap it in a function that does something for every command. That function must pass every command on.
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

type command = typed.Command

// Kind returns the name of the command's kind.
func (c Command) Kind() string { return c.StoredKind }

// Args returns the arguments, in the type that the kind was registered with. Inside a conversion of the state, it
// returns nil: copy the timers' commands as they are, and they are converted afterward.
func (c Command) Args() any { return typed.ArgsOf(&c.command) }

// findKinds completes a program whose commands have the type Command.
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
	return err
}

// checkCommandsIn returns an error if a program keeps a Command where it would not be converted after an upgrade.
func checkCommandsIn(p typed.Program) error {
	types := []reflect.Type{p.State, p.Result}
	if len(p.Kinds) == 0 {
		types = append(types, p.Command)
	}
	for _, k := range p.Kinds {
		types = append(types, k.Args, k.Result)
	}
	i := slices.IndexFunc(types, func(t reflect.Type) bool {
		isCommand := func(t reflect.Type) bool { return t == reflect.TypeFor[Command]() }
		return containsType(t, isCommand, map[reflect.Type]bool{reflect.TypeFor[Timers[Command]](): true})
	})
	if i >= 0 {
		return fmt.Errorf("raftstore: %v contains a raftstore.Command, which only the state's Timers may; store its arguments instead", types[i])
	}
	return nil
}

// This file keeps commands away from members that don't know their kind.

// askKindsLimit is how long a command waits for a member that is not connected to say which kinds it has.
const askKindsLimit = time.Second

// checkKinds sets q.refusedKinds.
func (r *replicated) checkKinds(ctx context.Context, q *request) {
	checked := make([]string, 0, 8)
	for i := range q.count {
		command, _, _ := q.at(i)
		name := command.(*Command).Kind()
		if slices.Contains(checked, name) {
			continue
		}
		checked = append(checked, name)
		if err := r.checkKind(ctx, name); err != nil {
			if q.refusedKinds == nil {
				q.refusedKinds = map[string]error{}
			}
			q.refusedKinds[name] = err
		}
	}
}

// checkKind returns an error unless all members know a kind. Once the log says so, only the connected members count,
// of which one may have been rolled back.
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
		case p.ID == r.cfg.NodeID || typed.HasKind(m.Hello.KindHashes, name) || recorded && !m.Up:
		case m.Up:
			return lacksKind(p.ID, name)
		default:
			if err := r.askForKind(ctx, p, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// askForKind asks a member that this node is not connected to. It may just have started, or been upgraded.
func (r *replicated) askForKind(ctx context.Context, p raftnode.Peer, name string) error {
	ctx, cancel := context.WithTimeout(ctx, askKindsLimit)
	defer cancel()
	hello, err := r.liveness.Probe(ctx, p)
	// The next check would refuse an empty answer too, but with the wrong advice.
	if err != nil {
		return fmt.Errorf("%w: %s does not respond, and may not know the kind %q; start it with this release, or remove it",
			ErrTooOld, p.ID, name)
	}
	if !typed.HasKind(hello.KindHashes, name) {
		return lacksKind(p.ID, name)
	}
	return nil
}

func lacksKind(id, name string) error {
	return fmt.Errorf("%w: %s does not know the kind %q; upgrade it first", ErrTooOld, id, name)
}

// recordKinds writes to the log which kinds all members know, until that includes all of this node's. It runs on the leader.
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
			_, _ = r.ProposeLocal(ctx, typed.KindsEntry(known)) // the next round repeats it if necessary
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
