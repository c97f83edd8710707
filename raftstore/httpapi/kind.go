package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// Kind serves a kind of command. Each request needs an Idempotency-Key header. The route's name need not be that of the kind.
//
// Clients choose the arguments, so the kind's function must cope with any: a panic in it stops every node.
func Kind[S, A, R any](name remote.Kind[A, R], kind raftstore.Kind[S, A, R], checks ...Check[A]) Route {
	// Only the leader sets the times of a command, so discard any that the client has sent before the checks see them.
	clearTimes := func(_ context.Context, _ string, args *A) error {
		if setTime := inside.Unwrap(kind).SetTime; setTime != nil {
			setTime(args, typed.Times{})
		}
		return nil
	}
	r := newRoute[A, R](string(name), httpwire.RouteKind, append([]Check[A]{clearTimes}, checks...))
	r.validate = func(h *handler) error { return h.validateKind(inside.Unwrap(kind)) }
	r.serve = func(x *exchange) error {
		untyped, err := x.execute(kind.Command(*x.args.(*A)))
		if err != nil {
			return err
		}
		result, _ := untyped.(R) // R may be an interface, and nil
		data, err := roundtrip.Marshal(&result)
		if err != nil {
			return fmt.Errorf("%w: %w", raftstore.ErrResultLost, err)
		}
		x.succeed(data)
		return nil
	}
	return r
}

// validateKind returns an error unless the node can execute commands of this kind.
func (h *handler) validateKind(kind *typed.Kind) error {
	if !slices.Contains(h.node.Machine.Program().Kinds, kind) {
		return errors.New("its kind was not registered with this node's Kinds before the node started")
	}
	return nil
}

// execute runs command under the request's idempotency key, and returns its result. The response gets a current key
// mark, whether or not the command succeeds.
func (x *exchange) execute(command raftstore.Command) (any, error) {
	ctx, cancel := x.clusterContext()
	defer cancel()
	key, err := x.storedKey(ctx)
	if err != nil {
		return nil, err
	}
	defer x.sendKeyMark()
	return x.node.Do(ctx, key, command)
}

// storedKey returns the request's idempotency key in the form that the log stores. It scopes the key to the caller,
// whose name is hashed because it may be long or secret. If the key has a key mark, it appends that in the state
// machine's form. A mark from another cluster is replaced with one that never lets an unknown key count as new.
func (x *exchange) storedKey(ctx context.Context) (string, error) {
	if len(x.r.Header.Values(httpwire.KeyHeader)) > 1 {
		return "", httpwire.InvalidKey.Errorf("the header %s must appear only once", httpwire.KeyHeader)
	}
	key, mark, err := httpwire.SplitKey(x.r.Header.Get(httpwire.KeyHeader))
	if err != nil {
		return "", err
	}
	if x.caller != "" {
		scope := sha256.Sum256([]byte(x.caller))
		key = scopePrefix + base64.RawURLEncoding.EncodeToString(scope[:15]) + ":" + key
	}
	if mark == "" {
		return key, nil
	}
	markPosition, ok := parsePosition(mark)
	if !ok {
		return "", httpwire.ErrInvalidKeyMark
	}
	// This node may only be lagging, so bring it up to date before judging the mark.
	if _, ok := x.node.Machine.LatestKeyMark(); !ok || markPosition.cluster != x.lineage() {
		if err := x.awaitKeyMarks(ctx); err != nil {
			return "", err
		}
	}
	if markPosition.cluster != x.lineage() {
		return typed.OtherClusterKeyMark.AppendTo(key), nil
	}
	return typed.KeyMark{Generation: markPosition.major, KeyCount: markPosition.minor}.AppendTo(key), nil
}

// scopePrefix starts the stored keys of callers with a name. No header can contain it, so an anonymous caller cannot
// forge such a key.
const scopePrefix = "\n"

// awaitKeyMarks brings the node up to date with a linearizable read. It has key marks from then on.
func (h *handler) awaitKeyMarks(ctx context.Context) error {
	_, err := h.node.Read(ctx, "", func(any) {})
	return err
}

// sendKeyMark sets the header with the node's latest key mark, if it has one, and returns that mark. The client uses it
// for its next key, which saves it a request.
func (x *exchange) sendKeyMark() (text string) {
	if mark, ok := x.node.Machine.LatestKeyMark(); ok {
		text = position{x.lineage(), mark.Generation, mark.KeyCount}.String()
		x.w.Header().Set(httpwire.KeyMarkHeader, text)
	}
	return text
}

// serveNewKey serves GET /NAME?new-key, with a random key that has a current mark.
func (x *exchange) serveNewKey() error {
	ctx, cancel := x.clusterContext()
	defer cancel()
	if err := x.awaitKeyMarks(ctx); err != nil {
		return err
	}
	mark := x.sendKeyMark()
	x.succeed(fmt.Appendf(nil, `{"key":%q}`, httpwire.GenerateKey()+httpwire.KeyMarkSeparator+mark))
	return nil
}
