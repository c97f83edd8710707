package apps

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/routing"
)

// In fine-grained mode, a driver talks to the leader through two routes. On a long-lived response, it receives offers
// and task updates as lines of JSON. It sends the tasks to launch, its kills and its acknowledgments in separate
// requests. The Host implements the protocol, and this file only carries it over HTTP.

// taskHost is implemented by a Host that also hosts applications in fine-grained mode.
type taskHost interface {
	// Tasks calls write with the messages for an application's driver, or without any as a heartbeat. It returns when
	// ctx ends, write fails, another node leads or the application has ended.
	Tasks(ctx context.Context, id string, c *api.TaskConnection, write func(...api.TaskMessage) error) error
	// AnswerTasks processes the driver's reply to those messages.
	AnswerTasks(ctx context.Context, id string, a *api.TaskAnswer) (api.TaskReceipt, error)
}

// errNoTaskHost is the response to requests about tasks if the Host is not a taskHost.
var errNoTaskHost = &fsm.RefusedError{Code: fsm.CodeIllegal, Message: "this node hosts no applications in fine-grained mode"}

// streamTasks handles POST /v1/apps/{id}/tasks. The response lasts until the Host ends it, the driver disconnects or
// the server stops.
func (s *Service) streamTasks(x serverExchange) error {
	var c api.TaskConnection
	if err := x.Decode(&c); err != nil {
		return err
	}
	if s.taskHost == nil {
		return errNoTaskHost
	}
	conn, release, err := x.Connect()
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(x.Context())
	defer cancel()
	go func() {
		select {
		case <-conn.Stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	stream := &taskStream{conn: conn, checked: time.Now()}
	if err := s.taskHost.Tasks(ctx, x.ID(), &c, stream.write); !stream.begun {
		return err
	}
	return nil // it is too late for an error response
}

// taskStream is the response to POST /v1/apps/{id}/tasks.
type taskStream struct {
	conn    routing.Connection
	begun   bool      // write has been called, so the response has begun
	checked time.Time // when the driver's credentials were last checked
}

// write sends one message per line, and flushes them. Without messages, it sends an empty line as a heartbeat. At most
// once a second, it first checks that the driver's credentials are still valid; a busy stream has no heartbeats.
func (t *taskStream) write(messages ...api.TaskMessage) error {
	w := t.conn.ResponseWriter
	control := http.NewResponseController(w)
	if !t.begun {
		t.begun = true
		w.Header().Set("Content-Type", "application/x-ndjson")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Accel-Buffering", "no") // keeps proxies from buffering messages
		_ = control.SetReadDeadline(time.Time{})  // the server's read timeout must not end the stream
	}
	t.conn.BeforeWrite()
	if time.Since(t.checked) >= time.Second {
		if err := t.conn.Authenticate(); err != nil {
			return err
		}
		t.checked = time.Now()
	}
	if len(messages) == 0 {
		if _, err := w.Write([]byte("\n")); err != nil {
			return err
		}
	}
	out := json.NewEncoder(w)
	for i := range messages {
		if err := out.Encode(&messages[i]); err != nil {
			return err
		}
	}
	return control.Flush()
}

// answerTasks handles POST /v1/apps/{id}/tasks/answer.
func (s *Service) answerTasks(x Exchange) error {
	var a api.TaskAnswer
	if err := x.Decode(&a); err != nil {
		return err
	}
	if err := x.Enter(); err != nil {
		return err
	}
	if s.taskHost == nil {
		return errNoTaskHost
	}
	reply, err := s.taskHost.AnswerTasks(x.Context(), x.ID(), &a)
	if err != nil {
		return err
	}
	x.Reply(reply)
	return nil
}
