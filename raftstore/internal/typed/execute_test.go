package typed

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
)

func TestNeighborsInTheFeedShareALabelOnlyIfNothingDiffers(t *testing.T) {
	errRefused := errors.New("refused")
	type executed struct {
		execution
		response Response
	}
	usual := func(*executed) []string { return nil }
	labels := func(changes ...func(*executed) (topics []string)) (all []feed.CommandMeta) {
		m := &Machine{cfg: Config{ErrorOf: func(*Response) error { return errRefused }}}
		for _, change := range changes {
			e := executed{execution{from: commandSource{batch: &batch{commands: make([]batched, 1)}}}, Response{Result: []byte("1")}}
			m.publish(&e.execution, &e.response, change(&e), false)
			all = append(all, *m.current.commands[len(all)].CommandMeta)
		}
		return all
	}
	for name, change := range map[string]func(*executed) []string{
		"types":     func(e *executed) []string { e.from.batch.TypeHash = "other"; return nil },
		"kind":      func(e *executed) []string { e.from.batch.commands[0].kind = "other"; return nil },
		"result":    func(e *executed) []string { e.response.TypeHash = "other"; return nil },
		"error":     func(e *executed) []string { e.response = errorResponse(errRefused); return nil },
		"log time":  func(e *executed) []string { e.now.Log = time.UnixMilli(1); return nil },
		"wall time": func(e *executed) []string { e.now.Wall = time.UnixMilli(1); return nil },
		"topics":    func(*executed) []string { return []string{"other"} },
	} {
		if got, want := labels(usual, change, usual), []feed.CommandMeta{{}, labels(change)[0], {}}; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

// topic is a result whose WatchTopics panics if it is empty.
type topic string

func (t topic) WatchTopics() []string { return []string{string(t[0])} }

func TestOnlyACommandWhoseResultPanicsHasUnknownTopics(t *testing.T) {
	p := ProgramOf(func(*int, int) (int, error) { return 0, nil })
	p.Result = reflect.TypeFor[*topic]()
	p.apply = func(_, command any) (any, error) { return &[]*topic{nil, new(topic)}[*command.(*int)], nil }
	m := NewMachine(Config{Clock: stoppedClock{}, Logger: slog.New(slog.DiscardHandler), Feed: new(feed.Feed)}, p)
	for i, command := range []int{0, 1, 0} {
		send(t, m, 1, EntryHead{SessionID: "w", Sequence: uint64(i)}, command)
		assert.Equal(t, fmt.Sprint("whether the topics are unknown for command ", i), m.current.commands[i].TopicsUnknown, command == 1)
	}
}
