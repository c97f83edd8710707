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
	"net/http/httptest"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Submission describes a driver to submit.
type Submission struct {
	// Key identifies the driver in the journal and the history, and is its spark.app.name.
	Key       string
	Command   string // usually from Journal.RunUntilEnd or Journal.RunFor
	Supervise bool
	Conf      map[string]string // further Spark properties, which override the defaults
	// IdempotencyKey is the value of the Idempotency-Key header. Optional.
	IdempotencyKey string
}

// Outcome is what a client knows about the effect of its request.
type Outcome string

// The outcomes.
const (
	Acked   Outcome = "acked"   // executed, and acknowledged
	Refused Outcome = "refused" // definitely not executed
	Unknown Outcome = "unknown" // may or may not have been executed
)

// Response is the response that a client got, or the lack of one.
type Response struct {
	Outcome    Outcome
	StatusCode int // the status code; 0 if there was no response
	api.SubmissionResponse
	Err error // why there was no usable response
}

// Submit makes one attempt to submit a driver to the node, and records it in the cluster's history.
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
	response := n.send(ctx, http.MethodPost, "/v1/submissions/create", body, s.IdempotencyKey)
	n.c.history.add(s, response)
	return response
}

// Kill makes one attempt to kill a driver through the node.
func (n *Node) Kill(ctx context.Context, id string) Response {
	return n.send(ctx, http.MethodPost, "/v1/submissions/kill/"+id, nil, "")
}

// Status asks the node for a driver's status. A stale read needs no leader.
func (n *Node) Status(ctx context.Context, id string, stale bool) Response {
	path := "/v1/submissions/status/" + id
	if stale {
		path += "?consistency=stale"
	}
	return n.send(ctx, http.MethodGet, path, nil, "")
}

// Get requests a path from the node's REST port, or from its web UI's port if web is set.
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

// send makes one request to the node's REST API, with an idempotency key unless key is empty. If no response arrives,
// the outcome only counts as Refused when the request cannot have reached the node.
func (n *Node) send(ctx context.Context, method, path string, body []byte, key string) Response {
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
	return readResponse(resp)
}

// readResponse decodes a response, and classifies its outcome. A server error leaves the outcome unknown, unless its
// body says that nothing was executed.
func readResponse(resp *http.Response) Response {
	var msg struct {
		api.SubmissionResponse
		Outcome api.Outcome `json:"outcome"`
	}
	raw, err := io.ReadAll(resp.Body)
	if err == nil {
		err = json.Unmarshal(raw, &msg)
	}
	if err != nil {
		return Response{Outcome: Unknown, StatusCode: resp.StatusCode, Err: fmt.Errorf("response %q: %w", raw, err)}
	}
	response := Response{Outcome: Refused, StatusCode: resp.StatusCode, SubmissionResponse: msg.SubmissionResponse}
	switch {
	case resp.StatusCode == http.StatusOK && msg.Success:
		response.Outcome = Acked
	case resp.StatusCode >= 500 && msg.Outcome != api.OutcomeNotExecuted:
		response.Outcome = Unknown
	}
	return response
}

// Submit submits a driver to n, with its Key as the idempotency key, and returns the driver's ID. It retries while the
// node rejects the request. The default command runs until End. In virtual time, where no machine is ever slow, an
// unknown outcome fails the test.
func (c *Cluster) Submit(n *Node, s Submission) string {
	c.t.Helper()
	if s.Command == "" {
		s.Command = c.Journal.RunUntilEnd(s.Key)
	}
	s.IdempotencyKey = s.Key
	var response Response
	c.Try("an acknowledgement of "+s.Key, func(ctx context.Context) error {
		response = n.Submit(ctx, s)
		if response.Outcome == Unknown && c.Mesos != nil {
			c.t.Fatal(fmt.Sprintf("the outcome of %s on %s is unknown: %+v", s.Key, n.ID, response))
		}
		if response.Outcome != Acked {
			return fmt.Errorf("%s: %+v", n.ID, response)
		}
		return nil
	})
	return response.SubmissionID
}

// Kill kills a driver through n, which must accept the request.
func (c *Cluster) Kill(n *Node, id string) {
	c.t.Helper()
	if response := n.Kill(c.Ctx(), id); response.Outcome != Acked {
		c.t.Fatal(fmt.Sprintf("kill %s by %s: %+v", id, n.ID, response))
	}
}

// Serve starts a web server that the clients and agents can reach, and returns its URL.
func (c *Cluster) Serve(handler http.HandlerFunc) string {
	c.t.Helper()
	listener, err := c.Loopback.Listen("127.0.0.1:0")
	c.Must(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	c.t.Cleanup(server.Close)
	return server.URL
}
