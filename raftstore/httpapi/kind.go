package httpapi

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// Kind serves a kind of command. Each request needs an Idempotency-Key header. The route's name need not be that of the kind.
//
// Clients choose the arguments, so the kind's function must cope with any: a panic in it stops every node.
func Kind[S, A, R any](name remote.Kind[A, R], kind raftstore.Kind[S, A, R], checks ...Check[A]) Route {
	clearTimes := func(_ context.Context, _ string, args *A) error { // only the leader sets them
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
		data, err := json.Marshal(&result)
		if err != nil {
			return fmt.Errorf("%w: %w", raftstore.ErrResultLost, err)
		}
		x.succeed(data)
		return nil
	}
	return r
}

func (h *handler) validateKind(kind *typed.Kind) error {
	switch {
	case !slices.Contains(h.node.Kinds, kind):
		return errors.New("its kind was not registered with this node's Kinds before the node started")
	case !h.node.SupportsKeys:
		return errors.New("retries need idempotency keys; set Config.Version to at least 2")
	}
	return nil
}

func (x *exchange) execute(command raftstore.Command) (any, error) {
	ctx, cancel := x.limited()
	defer cancel()
	key, err := x.storedKey(ctx)
	if err != nil {
		return nil, err
	}
	defer x.sendMark()
	return x.node.Do(ctx, key, command)
}

// storedKey returns the request's key as the log has it. The caller's name is hashed, because it may be long or secret.
func (x *exchange) storedKey(ctx context.Context) (string, error) {
	if len(x.r.Header.Values(httpwire.KeyHeader)) > 1 {
		return "", httpwire.InvalidKey.Errorf("the header %s must appear only once", httpwire.KeyHeader)
	}
	key, mark, err := httpwire.SplitKey(x.r.Header.Get(httpwire.KeyHeader))
	if x.caller != "" {
		scope := sha256.Sum256([]byte(x.caller))
		key = scopePrefix + base64.RawURLEncoding.EncodeToString(scope[:15]) + ":" + key
	}
	if err != nil || mark == "" {
		return key, err
	}
	at, ok := parsePosition(mark)
	if !ok {
		return "", httpwire.ErrInvalidKeyMark
	}
	if _, ok := x.node.LatestKeyMark(); !ok || at.cluster != x.lineage() {
		if err := x.awaitMarks(ctx); err != nil {
			return "", err
		}
	}
	if at.cluster != x.lineage() {
		return typed.OtherClusterKeyMark.AppendTo(key), nil
	}
	return typed.KeyMark{Generation: at.major, KeyCount: at.minor}.AppendTo(key), nil
}

// scopePrefix starts the keys of callers with a name. No header can contain it, so an anonymous caller cannot reach them.
const scopePrefix = "\n"

// awaitMarks brings the node up to date, and returns an error if it has no marks even then.
func (h *handler) awaitMarks(ctx context.Context) error {
	if _, err := h.read(ctx, func(any) {}); err != nil {
		return err
	}
	if _, ok := h.node.LatestKeyMark(); !ok {
		return httpwire.Unsupported.Errorf("safe retries need data format 2; set Config.DataFormat to 2 on all nodes")
	}
	return nil
}

// sendMark gives the client a mark for its next key.
func (x *exchange) sendMark() {
	if mark, ok := x.node.LatestKeyMark(); ok {
		x.w.Header().Set(httpwire.KeyMarkHeader, position{x.lineage(), mark.Generation, mark.KeyCount}.String())
	}
}

func (x *exchange) newKey() error {
	ctx, cancel := x.limited()
	defer cancel()
	if err := x.awaitMarks(ctx); err != nil {
		return err
	}
	x.sendMark()
	x.succeed(fmt.Appendf(nil, `{"key":%q}`, rand.Text()+httpwire.KeyMarkSeparator+x.w.Header().Get(httpwire.KeyMarkHeader)))
	return nil
}
