package testcluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Submission is a driver to submit. Its key identifies it in the journal and is
// its spark.app.name.
type Submission struct {
	Key       string
	Command   string // from Journal.Until or Journal.For
	Supervise bool
	Conf      map[string]string
	// IdempotencyKey is the optional Idempotency-Key.
	IdempotencyKey string
}

// Outcome is what a client knows about the effect of its request.
type Outcome string

// The outcomes.
const (
	Acked   Outcome = "acked"
	Refused Outcome = "refused" // definitely not executed
	Unknown Outcome = "unknown"
)

// Response is the response that a client got.
type Response struct {
	Outcome Outcome
	HTTP    int // 0: no response
	api.SubmissionResponse
	Err error // why there was no response
}

// Submit submits a driver to one node and records it in the history.
func (n *Node) Submit(ctx context.Context, s Submission) Response {
	props := map[string]string{
		"spark.app.name": s.Key, "spark.mesos.dispatcher.command": s.Command,
		"spark.driver.supervise": fmt.Sprint(s.Supervise), "spark.driver.cores": "0.1", "spark.driver.memory": "32m",
		"spark.mesos.driver.memoryOverhead": "0",
	}
	maps.Copy(props, s.Conf)
	body, err := json.Marshal(api.CreateRequest{
		Action: api.ActionCreate, AppArgs: []string{}, ClientSparkVersion: "3.5.1",
		EnvironmentVariables: map[string]string{}, SparkProperties: props,
	})
	if err != nil {
		return Response{Outcome: Refused, Err: err}
	}
	a := n.ask(ctx, http.MethodPost, "/v1/submissions/create", body, s.IdempotencyKey)
	n.c.History.add(Record{Node: n.ID, Submission: s, Response: a})
	return a
}

// Kill asks one node to kill a driver.
func (n *Node) Kill(ctx context.Context, id string) Response {
	return n.ask(ctx, http.MethodPost, "/v1/submissions/kill/"+id, nil, "")
}

// Status asks one node for a driver's status; with stale, it needs no leader.
func (n *Node) Status(ctx context.Context, id string, stale bool) Response {
	path := "/v1/submissions/status/" + id
	if stale {
		path += "?consistency=stale"
	}
	return n.ask(ctx, http.MethodGet, path, nil, "")
}

// Get requests a path from the REST port or, with web, from the web UI's port.
func (n *Node) Get(ctx context.Context, path string, web bool) (status int, body string, err error) {
	base := n.Inside().RESTURL()
	if web {
		base = n.Inside().WebURL()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := n.c.HTTP.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(raw), err
}

func (n *Node) ask(ctx context.Context, method, path string, body []byte, key string) Response {
	if !n.Up() {
		return Response{Outcome: Refused, Err: errors.New(n.ID + " is down")} // its port may have been reused
	}
	req, err := http.NewRequestWithContext(ctx, method, n.Inside().RESTURL()+path, bytes.NewReader(body))
	if err != nil {
		return Response{Outcome: Refused, Err: err}
	}
	req.GetBody = nil // prevents net/http from repeating a submission by itself
	req.Header.Set("Content-Type", "application/json;charset=utf-8")
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := n.c.HTTP.Do(req)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return Response{Outcome: Refused, Err: err}
	}
	if err != nil {
		return Response{Outcome: Unknown, Err: err}
	}
	defer resp.Body.Close()
	return readAnswer(resp)
}

func readAnswer(resp *http.Response) Response {
	var msg struct {
		api.SubmissionResponse
		Outcome api.Outcome `json:"outcome"`
	}
	raw, err := io.ReadAll(resp.Body)
	if err == nil {
		err = json.Unmarshal(raw, &msg)
	}
	if err != nil {
		return Response{Outcome: Unknown, HTTP: resp.StatusCode, Err: fmt.Errorf("response %q: %w", raw, err)}
	}
	a := Response{Outcome: Refused, HTTP: resp.StatusCode, SubmissionResponse: msg.SubmissionResponse}
	switch {
	case resp.StatusCode == http.StatusOK && msg.Success:
		a.Outcome = Acked
	case resp.StatusCode >= 500 && msg.Outcome != api.OutcomeNotExecuted:
		a.Outcome = Unknown
	}
	return a
}

// Submit submits a driver to n, with an idempotency key, and returns its id. It waits while the node refuses.
func (c *Cluster) Submit(n *Node, s Submission) string {
	c.t.Helper()
	if s.Command == "" {
		s.Command = c.Journal.RunUntilEnd(s.Key)
	}
	s.IdempotencyKey = s.Key
	var a Response
	c.Try("an acknowledgement of "+s.Key, func(ctx context.Context) error {
		a = n.Submit(ctx, s)
		if a.Outcome == Unknown && c.Mesos != nil { // in virtual time
			c.t.Fatal(fmt.Sprintf("the outcome of %s on %s is unknown: %+v", s.Key, n.ID, a))
		}
		if a.Outcome != Acked {
			return fmt.Errorf("%s: %+v", n.ID, a)
		}
		return nil
	})
	return a.SubmissionID
}

// Kill kills a driver through n, which must accept the request.
func (c *Cluster) Kill(n *Node, id string) {
	c.t.Helper()
	if a := n.Kill(c.Ctx(), id); a.Outcome != Acked {
		c.t.Fatal(fmt.Sprintf("kill %s by %s: %+v", id, n.ID, a))
	}
}
