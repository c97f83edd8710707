package httpapi

import (
	"fmt"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// Query serves a function that reads the state, under the rules of raftstore.Replicated.Read. Its result may share memory with
// the state, because it is encoded before commands continue. So keep the result small, for example with pages.
func Query[S, A, R any](name remote.Query[A, R], query func(*S, A) (R, error), checks ...Check[A]) Route {
	r := newRoute[A, R](string(name), httpwire.RouteQuery, checks)
	r.validate = func(h *handler) error {
		if query == nil || h.stateType != reflect.TypeFor[S]() {
			return fmt.Errorf("it needs a function that takes a *%v", h.stateType)
		}
		return nil
	}
	r.serve = func(x *exchange) error {
		return x.serveQuery(func(state any) (any, error) {
			result, err := query(state.(*S), *x.args.(*A))
			return &result, err
		})
	}
	return r
}

// serveQuery calls query within a linearizable read, and responds with its result. It encodes the result during the read,
// because that may share memory with the state. The response has the cursor of that state even if query fails, so that
// a client can watch for a record that does not exist yet.
func (x *exchange) serveQuery(query func(state any) (any, error)) error {
	ctx, cancel := x.clusterContext()
	defer cancel()
	var data []byte
	var failure error
	index, err := x.node.Read(ctx, x.route.name, func(state any) {
		result, err := query(state)
		if err != nil {
			failure = programFailure(httpwire.Rejected, err)
		} else if data, err = roundtrip.Marshal(result); err != nil {
			failure = httpwire.Internal.Errorf("the result cannot be written as JSON: %v", err)
		}
	})
	if err != nil {
		return err
	}
	if !x.memory.Reserve(len(data)) { // a client may be slow to read it
		return x.refuseLarge()
	}
	x.w.Header().Set(httpwire.CursorHeader, x.formatCursor(cursor{after: index}))
	if failure == nil {
		x.succeed(data)
	}
	return failure
}
