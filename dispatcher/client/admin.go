package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// This file has the calls about the cluster as a whole: its status and members, the Mesos agents, queues and quotas,
// usage, and tokens.

// Cluster returns the state of the cluster as seen by the responding node. It prefers a node that knows the leader, and
// then one that has not lost its data.
func (c *Client) Cluster(ctx context.Context) (*api.Cluster, error) {
	var out *api.Cluster
	for range c.servers {
		next, err := fetch[api.Cluster](ctx, c, "/v1/cluster")
		if err != nil {
			return nil, err
		}
		// Keep the earlier response only if its node has no problem, and this one knows no leader either.
		if out == nil || next.Leader != "" || out.Problem != "" {
			out = next
		}
		if out.Leader != "" {
			break
		}
		c.preferred.Add(1) // this node may be cut off from the others
	}
	return out, nil
}

// Journal returns the cluster's recent events, latest first. It works without a leader.
func (c *Client) Journal(ctx context.Context) (*api.Journal, error) {
	return fetch[api.Journal](ctx, c, "/v1/cluster/events")
}

// Join adds a node to the cluster, and returns once the node has caught up. It
// is safe to repeat. A non-voter whose address changes stays a non-voter; a further call can give it a vote.
func (c *Client) Join(ctx context.Context, id, raftAddr string, voter bool) (*api.Cluster, error) {
	return c.clusterChange(ctx, "join", api.ClusterChange{ID: id, Raft: raftAddr, NonVoter: !voter})
}

// Remove removes a node from the cluster. It is refused if the cluster would lose its majority, or the only copy of an
// uploaded file.
func (c *Client) Remove(ctx context.Context, id string) (*api.Cluster, error) {
	return c.clusterChange(ctx, "remove", api.ClusterChange{ID: id})
}

// ForceRemove is like Remove, but removes the node even if uploaded files are lost with it.
func (c *Client) ForceRemove(ctx context.Context, id string) (*api.Cluster, error) {
	return c.clusterChange(ctx, "remove", api.ClusterChange{ID: id, Force: true})
}

// Retire keeps the cluster away from Mesos until Reinstate is called, so that another dispatcher can have its framework.
// Unless force is set, it is refused while the cluster is connected to Mesos.
func (c *Client) Retire(ctx context.Context, force bool) (*api.Cluster, error) {
	return c.clusterChange(ctx, "retire", api.ClusterChange{Force: force})
}

// Reinstate undoes Retire.
func (c *Client) Reinstate(ctx context.Context) (*api.Cluster, error) {
	return c.clusterChange(ctx, "reinstate", api.ClusterChange{})
}

// Pause holds back the drivers that exist and the schedules, as a restore does, until Resume is called.
func (c *Client) Pause(ctx context.Context) (*api.Cluster, error) {
	return c.clusterChange(ctx, "pause", api.ClusterChange{})
}

// ResumePlan returns what a paused cluster would start and kill if it resumed. To keep a listed driver from starting, call Kill.
func (c *Client) ResumePlan(ctx context.Context) (*api.ResumePlan, error) {
	return fetch[api.ResumePlan](ctx, c, "/v1/cluster/resume")
}

// Resume ends the pause whose id is in api.ResumePlan.Pause. It is refused if the cluster has been restored or paused
// again since. It is safe to repeat.
func (c *Client) Resume(ctx context.Context, pause string) (*api.Cluster, error) {
	return c.clusterChange(ctx, "resume", api.ClusterChange{ID: pause})
}

// Transfer transfers leadership to another node. If to is empty, the cluster
// selects one.
func (c *Client) Transfer(ctx context.Context, to string) (*api.Cluster, error) {
	return c.clusterChange(ctx, "transfer", api.ClusterChange{To: to})
}

// ResetFramework allows a new framework id after Mesos has removed the old
// framework.
func (c *Client) ResetFramework(ctx context.Context) (*api.Cluster, error) {
	return c.clusterChange(ctx, "reset-framework", api.ClusterChange{})
}

// Verify compares checksums of the nodes' states. A difference is reported in the result, not as an error.
func (c *Client) Verify(ctx context.Context) (*api.Verification, error) {
	return administer[api.Verification](ctx, c, "verify", true, api.ClusterChange{})
}

// Administer sends any of the requests above by its name, the last segment of its path below /v1/cluster, and returns the JSON
// of the response. readOnly means that the request changes nothing, so that it is always safe to repeat.
func (c *Client) Administer(ctx context.Context, name string, readOnly bool, change api.ClusterChange) (json.RawMessage, error) {
	response, err := administer[json.RawMessage](ctx, c, name, readOnly, change)
	if err != nil {
		return nil, err
	}
	return *response, nil
}

// clusterChange sends a change, and returns the resulting state of the cluster.
func (c *Client) clusterChange(ctx context.Context, name string, change api.ClusterChange) (*api.Cluster, error) {
	return administer[api.Cluster](ctx, c, name, false, change)
}

// administer posts change to a route below /v1/cluster. It sends no idempotency key,
// so it does not retry a change that may have been executed.
func administer[T any](ctx context.Context, c *Client, name string, readOnly bool, change api.ClusterChange) (*T, error) {
	return post[T](ctx, c, &request{path: "/v1/cluster/" + name, readOnly: readOnly, extraTimeout: api.ClusterChangeLimit}, change)
}

// PauseAgent keeps new work off an agent until ResumeAgent is called. agent is its id, or a host with all its agents.
func (c *Client) PauseAgent(ctx context.Context, agent, note string) (*api.Cluster, error) {
	return post[api.Cluster](ctx, c, &request{path: "/v1/agents/pause", key: NewKey()}, api.AgentPause{Agent: agent, Note: note})
}

// ResumeAgent ends the pause or the exclusion of an agent, and forgets its failures.
func (c *Client) ResumeAgent(ctx context.Context, agent string) (*api.Cluster, error) {
	return post[api.Cluster](ctx, c, &request{path: "/v1/agents/resume", key: NewKey()}, api.AgentPause{Agent: agent})
}

// AgentOptions filter agents. Zero values do not filter.
type AgentOptions struct {
	States   []string // see api.AgentStates
	Text     string   // words that are all part of the id, host or attributes (name:value)
	Excluded bool     // only agents that are paused, or that the cluster or an application has excluded
	Limit    int      // agents per page, at most 1000; 0: the server's default
	Cursor   string   // NextCursor of the previous page
}

// Agents returns one page of the Mesos agents, as known to the responding node.
func (c *Client) Agents(ctx context.Context, o AgentOptions) (*api.AgentList, error) {
	q := url.Values{"state": o.States}
	for name, v := range map[string]string{"q": o.Text, "cursor": o.Cursor} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if o.Excluded {
		q.Set("excluded", "true")
	}
	if o.Limit != 0 {
		q.Set("limit", strconv.Itoa(o.Limit))
	}
	return fetch[api.AgentList](ctx, c, strings.TrimSuffix("/v1/agents?"+q.Encode(), "?"))
}

// Queues returns the queues with the numbers of their drivers.
func (c *Client) Queues(ctx context.Context) (*api.QueueList, error) {
	return fetch[api.QueueList](ctx, c, "/v1/queues")
}

// Usage returns what queues and users have used in a period. Check the result's Missing for what it does not count.
func (c *Client) Usage(ctx context.Context, o api.UsageQuery) (*api.UsageReport, error) {
	return fetch[api.UsageReport](ctx, c, "/v1/usage?"+o.Values().Encode())
}

// Quotas returns the quotas of queues and users, and what they hold.
func (c *Client) Quotas(ctx context.Context) (*api.QuotaList, error) {
	return fetch[api.QuotaList](ctx, c, "/v1/quotas")
}

// SetQuota changes a quota and returns all quotas, with a warning if the queue is not declared.
// It is safe to repeat.
func (c *Client) SetQuota(ctx context.Context, q api.QuotaChange) (*api.QuotaList, error) {
	if q.AllowedUsers != nil && *q.AllowedUsers == nil { // null would keep the list
		q.AllowedUsers = &[]string{}
	}
	return post[api.QuotaList](ctx, c, &request{path: "/v1/quotas", key: NewKey()}, q)
}

// Tokens returns the tokens of the cluster, without their secrets.
func (c *Client) Tokens(ctx context.Context) (*api.TokenList, error) {
	return fetch[api.TokenList](ctx, c, "/v1/tokens")
}

// CreateToken creates a token and returns its secret, which cannot be read again. After
// ErrOutcomeUnknown, revoke the token before you create it again.
func (c *Client) CreateToken(ctx context.Context, t api.NewToken) (secret string, err error) {
	out, err := post[api.CreatedToken](ctx, c, &request{path: "/v1/tokens"}, t)
	if out == nil {
		return "", err
	}
	return out.Secret, err
}

// Revoke deletes the token with this name, and returns the schedules whose owner has no token left.
func (c *Client) Revoke(ctx context.Context, name string) (*api.Revocation, error) {
	return call[api.Revocation](ctx, c, &request{method: http.MethodDelete, path: "/v1/tokens/" + url.PathEscape(name), key: NewKey()})
}

// GetJSON requests a path of the REST API for which Client has no method, and decodes the JSON of the response into out.
func (c *Client) GetJSON(ctx context.Context, path string, out any) error {
	return c.get(ctx, path, out)
}

// PostJSON is like GetJSON for a change. It sends in as JSON, with a new idempotency key, and retries after a lost response.
func (c *Client) PostJSON(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("client: %w", err)
	}
	a, err := c.do(ctx, &request{method: http.MethodPost, path: path, key: NewKey(), body: body})
	if err != nil {
		return err
	}
	return a.decode(out)
}
