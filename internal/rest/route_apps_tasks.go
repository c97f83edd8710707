package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
)

// In fine-grained mode, a driver talks to the leader through two routes. On a long-lived response, it receives offers
// and task updates as lines of JSON. It sends the tasks to launch, its kills and its acknowledgments in separate
// requests. Package apphost implements the protocol, and this file only carries it over HTTP.

// streamTasks handles POST /v1/apps/{id}/tasks. The response lasts until the host ends it, the driver disconnects or
// the server stops.
func (x *exchange) streamTasks() error {
	var c spark.TaskConnection
	if f := x.decodeBody(&c); f != nil {
		return f
	}
	release, f := x.acquireStream(x.srv.appStreams, "connections of drivers")
	if f != nil {
		return f
	}
	defer release()
	ctx, cancel := context.WithCancel(x.r.Context())
	defer cancel()
	go func() {
		select {
		case <-x.srv.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	stream := &taskStream{x: x, checked: time.Now()}
	if err := x.srv.apps.Tasks(ctx, x.target, &c, stream.write); !stream.begun {
		return err
	}
	return nil // it is too late for an error response
}

// taskStream is the response to POST /v1/apps/{id}/tasks.
type taskStream struct {
	x       *exchange
	begun   bool      // write has been called, so the response has begun
	checked time.Time // when the driver's credentials were last checked
}

// write sends one message per line, and flushes them. Without messages, it sends an empty line as a heartbeat. At most
// once a second, it first checks that the driver's credentials are still valid; a busy stream has no heartbeats.
func (t *taskStream) write(messages ...spark.TaskMessage) error {
	w := t.x.w
	control := http.NewResponseController(w)
	if !t.begun {
		t.begun = true
		w.Header().Set("Content-Type", "application/x-ndjson")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Accel-Buffering", "no") // keeps proxies from buffering messages
		_ = control.SetReadDeadline(time.Time{})  // the server's read timeout must not end the stream
	}
	t.x.beginWrite()
	if time.Since(t.checked) >= time.Second {
		if f := t.x.reauthenticate(); f != nil {
			return f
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
func (x *exchange) answerTasks() error {
	var a spark.TaskAnswer
	if f := x.decodeBody(&a); f != nil {
		return f
	}
	if f := x.admit(); f != nil {
		return f
	}
	reply, err := x.srv.apps.AnswerTasks(x.r.Context(), x.target, &a)
	if err != nil {
		return err
	}
	x.replyJSON(reply)
	return nil
}
