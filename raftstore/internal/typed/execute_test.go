package typed

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
)

func TestNeighborsInTheFeedShareALabelOnlyIfNothingDiffers(t *testing.T) {
	errRefused := errors.New("refused")
	usual := func(*execution) []string { return nil }
	labels := func(changes ...func(*execution) (topics []string)) (all []feed.CommandMeta) {
		m := &Machine{cfg: Config{ErrorOf: func(*Response) error { return errRefused }}}
		for _, change := range changes {
			e := execution{from: commandSource{batch: &batch{commands: make([]batched, 1)}}, response: Response{Result: []byte("1")}}
			m.publish(&e, change(&e), false)
			all = append(all, *m.current.commands[len(all)].CommandMeta)
		}
		return all
	}
	for name, change := range map[string]func(*execution) []string{
		"types":     func(e *execution) []string { e.from.batch.TypeHash = "other"; return nil },
		"kind":      func(e *execution) []string { e.from.batch.commands[0].kind = "other"; return nil },
		"result":    func(e *execution) []string { e.response.TypeHash = "other"; return nil },
		"error":     func(e *execution) []string { e.response = errorResponse(errRefused); return nil },
		"log time":  func(e *execution) []string { e.now.Log = time.UnixMilli(1); return nil },
		"wall time": func(e *execution) []string { e.now.Wall = time.UnixMilli(1); return nil },
		"topics":    func(*execution) []string { return []string{"other"} },
	} {
		if got, want := labels(usual, change, usual), []feed.CommandMeta{{}, labels(change)[0], {}}; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
