package api

import (
	"fmt"
	"strings"
	"time"
)

// This file has the messages of the journal, the cluster's record of recent events for operators.

// Journal is the response to GET /v1/cluster/events. It lists the cluster's recent events, latest first.
type Journal struct {
	Events []ClusterEvent `json:"events"`
}

// ClusterEvent is an entry of the journal. Events of the same kind in quick succession share one
// entry, except for administrative changes.
type ClusterEvent struct {
	At      time.Time  `json:"at"`                // when it happened; for several events, the latest
	Event   string     `json:"event"`             // such as "leader elected"
	Node    string     `json:"node,omitempty"`    // the node concerned
	Subject string     `json:"subject,omitempty"` // the latest driver, application or token concerned
	User    string     `json:"user,omitempty"`    // who did it, if known
	Message string     `json:"message,omitempty"` // details, in words
	Count   int        `json:"count"`             // how many events share this entry
	Since   *time.Time `json:"since,omitempty"`   // the time of the first of them, if there are several
	Change  string     `json:"change,omitempty"`  // the new values, such as "running 3 (was 2)"
}

// String returns the event as a human-readable line, without its time and its Change.
func (e *ClusterEvent) String() string { return e.line("") }

// Detailed is like String, but includes Change.
func (e *ClusterEvent) Detailed() string { return e.line(e.Change) }

// line returns the event as a line, with change among its details unless that is empty.
func (e *ClusterEvent) line(change string) string {
	text := e.Event
	if e.User != "" {
		text += " by " + e.User
	}
	var about []string
	for _, s := range []string{e.Node, e.Subject, e.Message, change} {
		if s != "" {
			about = append(about, s)
		}
	}
	if len(about) > 0 {
		text += ": " + strings.Join(about, ", ")
	}
	if e.Count > 1 {
		text += fmt.Sprintf(" (latest of %d", e.Count)
		if e.Since != nil && e.At.Sub(*e.Since) >= time.Second {
			text += " within " + e.At.Sub(*e.Since).Round(time.Second).String()
		}
		text += ")"
	}
	return text
}
