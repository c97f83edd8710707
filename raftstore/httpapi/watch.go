package httpapi

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// maxTopics limits the topics of one watcher.
const maxTopics = 1000

// Executed is a command and its result.
type Executed = raftstore.Executed[raftstore.Command, any]

// Watch serves a stream of events. topics returns the 1 to 1,000 topics that a watcher is interested in; see raftstore.Watchable.
// If that function is nil, every watcher looks at all commands.
//
// events returns what the watcher may see of a command with one of its topics. It only gets commands that have succeeded, and
// must return the same events on every node.
//
// Options.Caller and the checks are called again every 30 seconds. The stream ends if their answer has changed.
func Watch[A, E any](name remote.Watch[A, E], topics func(A) []string, events func(A, Executed) []E, checks ...Check[A]) Route {
	r := newRoute[A, E](string(name), httpwire.RouteWatch, checks)
	r.validate = func(h *handler) error {
		if events == nil {
			return errors.New("it needs a function that returns its events; or use httpapi.WatchResults")
		}
		if topics != nil && !h.node.Machine.Program().HasTopics() {
			return errors.New("no command has topics; give the arguments or results of your kinds a WatchTopics method")
		}
		return nil
	}
	r.serve = func(x *exchange) error {
		args := *x.args.(*A)
		unchecked, _ := x.route.decode(x.body) // it has been decoded before
		s := stream{exchange: x, argsChanged: len(checks) > 0 && !reflect.DeepEqual(unchecked, x.args)}
		s.appendEvents = func(list []any, e Executed) []any {
			for _, event := range events(args, e) {
				list = append(list, &event)
			}
			return list
		}
		if topics != nil {
			if s.topics = topics(args); len(s.topics) == 0 || len(s.topics) > maxTopics {
				return httpwire.InvalidRequest.Errorf("the arguments must select 1 to %d topics", maxTopics)
			}
		}
		return s.run()
	}
	return r
}

// WatchResults is a Watch whose events are all results of type E, from any kind. Unless topics is nil, E must be
// raftstore.Watchable. Only a result's own topics decide who sees it, not those of its command.
func WatchResults[A, E any](name remote.Watch[A, E], topics func(A) []string, checks ...Check[A]) Route {
	r := Watch(name, topics, func(args A, e Executed) []E {
		result, ok := e.Result.(E)
		if !ok || (topics != nil && !hasTopic(&result, topics(args))) {
			return nil
		}
		return []E{result}
	}, checks...)
	r.validate = func(h *handler) error { return h.validateResults(reflect.TypeFor[E](), topics != nil) }
	return r
}

// hasTopic reports whether result has one of the topics.
func hasTopic(result any, topics []string) bool {
	return slices.ContainsFunc(typed.TopicsOf(result), func(topic string) bool { return slices.Contains(topics, topic) })
}

// validateResults returns an error unless some kind has results of type t, which must be Watchable if needsTopics is
// set.
func (h *handler) validateResults(t reflect.Type, needsTopics bool) error {
	watchable := reflect.TypeFor[raftstore.Watchable]()
	switch {
	case !slices.ContainsFunc(h.node.Machine.Program().Kinds, func(k *typed.Kind) bool { return k.Result == t }):
		return fmt.Errorf("no kind has the result type %v, so there would be no events", t)
	case needsTopics && !t.Implements(watchable) && !reflect.PointerTo(t).Implements(watchable):
		return fmt.Errorf("%v needs a method WatchTopics() []string, which says who may see it", t)
	}
	return nil
}
