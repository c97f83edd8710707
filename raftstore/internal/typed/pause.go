package typed

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// Going back in time pauses the cluster: PrepareRestore and Recover put the pause into the state that they return, so no node has
// that state without it. The outboxes deliver nothing until an operator resumes. Each pause has its own ID, and the entry that
// resumes names it, so that it cannot end a later pause.
//
// Release 0.9.0 drops bookkeeping.Pause from a snapshot, and reads an OperatorRequest as an empty KindsEntry. So its members may
// lack the pause, and no outcome of a command may depend on it.

// OperatorRequest is an operator's change to the deliveries or to a kind. One of its fields is set.
type OperatorRequest struct {
	Pause   bool     `json:"pause,omitempty"`
	Resume  string   `json:"resume,omitempty"`  // the ID of the pause to end
	Drop    []string `json:"drop,omitempty"`    // the IDs of messages; no member may run release 0.9.0
	Disable string   `json:"disable,omitempty"` // the name of a kind; likewise, see disable.go
	Enable  string   `json:"enable,omitempty"`
}

// WaitingMessage is a message that has yet to be delivered. Package raftstore exports it.
type WaitingMessage struct {
	Outbox string          `json:"outbox"` // the name that the outbox is registered with
	ID     string          `json:"id"`
	Key    string          `json:"key"`
	Added  time.Time       `json:"added"` // in log time
	Body   json.RawMessage `json:"body"`
	Held   string          `json:"held,omitempty"` // as in Attempts
}

// messagesPerRead is how many messages WaitingMessages copies before it lets commands run.
const messagesPerRead = 500

// WaitingMessages returns copies of the messages of an outbox, oldest first.
func (m *Machine) WaitingMessages(ctx context.Context, o *Outbox) (all []WaitingMessage, _ error) {
	for after := uint64(0); ; {
		var page []WaitingMessage
		var encodeErr error
		err := m.View(ctx, "", func(state any) { page, after, encodeErr = o.Waiting(state, after, messagesPerRead) })
		if all = append(all, page...); len(page) < messagesPerRead { // also after an error
			return all, cmp.Or(err, encodeErr)
		}
	}
}

// Entry returns the log entry for r.
func (r OperatorRequest) Entry() []byte {
	request, _ := json.Marshal(r) // can't fail: strings and a boolean
	if r.Disable != "" {
		return slices.Concat([]byte(envelopePrefix+`"kinds":null,"operator":`), request, []byte(","+entryFence+"}"))
	}
	return slices.Concat([]byte(envelopePrefix+`"kinds":[],"operator":`), request, []byte("}"))
}

// PauseID returns the ID of the cluster's pause, or "". It never waits for the state, but agrees with it while that is locked.
func (m *Machine) PauseID() string { return *m.pauseID.Load() }

// newPause returns the ID for a new pause. A program without outboxes has nothing to hold back, and gets "".
func (m *Machine) newPause(cause string, serial uint64) string {
	if len(m.program.Outboxes) == 0 {
		return ""
	}
	return fmt.Sprintf("%s-%x", cause, serial)
}

// applyOperatorRequest applies the request in the entry at index. Its result is the number of dropped messages.
// The caller holds mu.
func (m *Machine) applyOperatorRequest(r *OperatorRequest, index uint64) Response {
	dropped := 0
	switch {
	case r.Pause:
		m.Pause = m.newPause("operator", index)
	case r.Disable != "":
		m.setDisabled(union(m.Disabled, r.Disable))
	case r.Enable != "":
		m.enable(r.Enable)
	case r.Drop != nil:
		ids := make(map[string]bool, len(r.Drop))
		for _, id := range r.Drop {
			ids[id] = true
		}
		for _, o := range m.program.Outboxes {
			dropped += o.Drop(m.value, ids)
		}
		if m.cfg.Inspect != nil {
			m.cfg.Inspect(ApplyCall{Index: index})
		}
	case r.Resume == m.Pause:
		m.Pause = ""
		m.releaseHeld()
	}
	m.pauseID.Store(new(m.Pause))
	m.readers.wake()
	return Response{Result: fmt.Append(nil, dropped)}
}
