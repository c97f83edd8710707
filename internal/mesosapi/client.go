package mesosapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file has the Client, and its queries for roles and tasks. The query for agents is in agents.go.

// ErrNotFound means that Mesos does not have what was asked for. For a file, the task has not created it yet, the agent
// has deleted the sandbox, or the agent is gone.
var ErrNotFound = errors.New("not found")

const (
	// How long a master may take to respond, at first and at most. Its lists grow with the cluster.
	masterTimeout, maxMasterTimeout = 10 * time.Second, 5 * time.Minute
	// The same for an agent, which sends a page of a file at most. The longer one is below the timeout of a node's clients,
	// or a silent agent would look to them like a dead node.
	agentTimeout, maxAgentTimeout = 5 * time.Second, 10 * time.Second
	// slowFor is how long a URL keeps a longer timeout after its latest slow request.
	slowFor = 10 * time.Minute
	// maxResponseBytes limits the size of a response, which may list all agents.
	maxResponseBytes = 64 << 20
)

// Client calls the operator API of Mesos. It is safe for concurrent use.
type Client struct {
	// Master returns the base URL of the leading master, for example http://h:5050, or "".
	Master func() string
	// HTTP defaults to http.DefaultClient.
	HTTP *http.Client
	// Credentials are for masters and agents that require them; may be nil.
	Credentials *mesosutil.Credentials

	slow sync.Map // the slowness of each URL for which a request took long
}

// slowness is a longer timeout, and when it expires. A quick response does not end it, because other requests for the
// same URL may take longer.
type slowness struct {
	timeout time.Duration
	expires time.Time
}

// Leader returns the URL of the leading master, without a trailing slash.
func (c *Client) Leader() (string, error) {
	if master := strings.TrimSuffix(c.Master(), "/"); master != "" {
		return master, nil
	}
	return "", errors.New("no Mesos master is known")
}

// Call sends one request to the URL target, and decodes the JSON response into the value that into points to. It uses
// POST if there is a body, and GET otherwise. It returns ErrNotFound for a 404.
//
// It times out after a few seconds, or after twice as long as the Client's slowest recent request for target took.
// So a caller that keeps trying gets its response from a slow master too.
func (c *Client) Call(ctx context.Context, target string, body []byte, into any) error {
	shortest, longest := agentTimeout, maxAgentTimeout
	if c.isAtMaster(target) {
		shortest, longest = masterTimeout, maxMasterTimeout
	}
	timeout := shortest
	if learned, found := c.slow.Load(target); found && time.Now().Before(learned.(slowness).expires) {
		timeout = learned.(slowness).timeout
	} else if found {
		c.slow.CompareAndDelete(target, learned)
	}
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	err := c.call(callCtx, target, body, into)
	if next := min(2*time.Since(began), longest); next > shortest {
		c.slow.Store(target, slowness{max(next, timeout), time.Now().Add(slowFor)})
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no response within %v: %w", timeout.Round(time.Second), context.DeadlineExceeded)
	}
	return err
}

// isAtMaster reports whether a URL belongs to the leading master.
func (c *Client) isAtMaster(target string) bool {
	return c.Master != nil && strings.HasPrefix(target, strings.TrimSuffix(c.Master(), "/")+"/")
}

// call is Call without a timeout.
func (c *Client) call(ctx context.Context, target string, body []byte, into any) error {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/json")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if c.Credentials != nil {
		req.SetBasicAuth(c.Credentials.Principal(), c.Credentials.Secret())
	}
	resp, err := cmp.Or(c.HTTP, http.DefaultClient).Do(req)
	switch urlErr, ok := errors.AsType[*url.Error](err); {
	case ok: // unwrap it, because its message repeats the URL
		return urlErr.Err
	case err != nil:
		return err
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusOK:
		return json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(into)
	case resp.StatusCode == http.StatusNotFound:
		return ErrNotFound
	case resp.StatusCode == http.StatusUnauthorized && c.Credentials == nil:
		return errors.New("it requires credentials; set spark.mesos.principal and spark.mesos.secret on the nodes")
	case resp.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("it refuses the secret of the principal %q", c.Credentials.Principal())
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 256))
	return fmt.Errorf("responded %d: %s", resp.StatusCode, bytes.TrimSpace(text))
}

// Role is what a master knows about a role. Its maps hold scalar resources by name.
type Role struct {
	Name string
	// Limit is the most that Mesos allocates to the role: the limit of its quota, or its reservations if those are
	// larger. Unlimited resources have no entry.
	Limit map[string]float64
	// Allocated is what tasks and executors use, including those of nested roles.
	Allocated map[string]float64
	// Exclusive is true if the role has a reservation or a guarantee, which keeps some resources from other roles.
	Exclusive bool
	// Guarantee is what the role's quota guarantees. Consumed is what counts toward the guarantee: the role's
	// reservations, and what it has been allocated besides. Mesos keeps the difference from other roles.
	Guarantee, Consumed map[string]float64
}

// Roles returns the roles that the client's principal may view. It needs Mesos 1.9 or later.
func (c *Client) Roles(ctx context.Context) ([]Role, error) {
	master, err := c.Leader()
	if err != nil {
		return nil, err
	}
	var reply struct {
		Roles []struct {
			Name                string
			Quota               struct{ Guarantee, Limit, Consumed map[string]float64 }
			Allocated, Reserved map[string]float64
		}
	}
	if err := c.Call(ctx, master+"/roles", nil, &reply); err != nil {
		return nil, fmt.Errorf("the Mesos master: %w", err)
	}
	roles := make([]Role, len(reply.Roles))
	for i, r := range reply.Roles {
		for name, limit := range r.Quota.Limit {
			r.Quota.Limit[name] = max(limit, r.Reserved[name])
		}
		roles[i] = Role{
			Name: r.Name, Limit: r.Quota.Limit, Allocated: r.Allocated, Exclusive: len(r.Reserved)+len(r.Quota.Guarantee) > 0,
			Guarantee: r.Quota.Guarantee, Consumed: r.Quota.Consumed,
		}
	}
	return roles, nil
}

// Task is what a master knows about a task.
type Task struct {
	ID     string
	Host   string            // the host name of the task's agent; empty if the master does not list the agent
	Labels map[string]string // a repeated key has its last value
}

// LiveTasks returns the tasks of a framework that have not ended and are reachable, in no particular order. Mesos
// silently leaves out those that the client's principal may not view.
func (c *Client) LiveTasks(ctx context.Context, frameworkID string) ([]Task, error) {
	master, err := c.Leader()
	if err != nil {
		return nil, err
	}
	var reply struct {
		Slaves []struct{ ID, Hostname string }
		Tasks  []struct {
			ID, State string
			Framework string `json:"framework_id"`
			Agent     string `json:"slave_id"`
			Labels    []struct{ Key, Value string }
		}
	}
	// Both responses are decoded into reply: /tasks fills Tasks, and /slaves fills Slaves.
	for _, path := range []string{fmt.Sprintf("/tasks?limit=%d&framework_id=%s", math.MaxInt32, url.QueryEscape(frameworkID)), "/slaves"} {
		if err := c.Call(ctx, master+path, nil, &reply); err != nil {
			return nil, fmt.Errorf("the Mesos master: %w", err)
		}
	}
	hosts := make(map[string]string, len(reply.Slaves))
	for _, a := range reply.Slaves {
		hosts[a.ID] = a.Hostname
	}
	liveStates := []string{"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"}
	var tasks []Task
	for _, t := range reply.Tasks {
		if t.Framework != frameworkID || !slices.Contains(liveStates, t.State) {
			continue
		}
		labels := make(map[string]string, len(t.Labels))
		for _, l := range t.Labels {
			labels[l.Key] = l.Value
		}
		tasks = append(tasks, Task{ID: t.ID, Host: hosts[t.Agent], Labels: labels})
	}
	return tasks, nil
}
