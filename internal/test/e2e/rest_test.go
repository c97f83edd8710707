package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// outcome is what a client knows about the effect of a submission.
type outcome string

const (
	acknowledged outcome = "acknowledged"
	refused      outcome = "refused" // definitely not executed
	unknown      outcome = "unknown"
)

// user is a plain HTTP client. The project's own client would hide details that
// others see.
type user struct {
	http    *http.Client
	token   string
	history *history // records its operations; may be nil
}

func newUser(t *testing.T) *user {
	tr := &http.Transport{MaxIdleConnsPerHost: 4}
	t.Cleanup(tr.CloseIdleConnections)
	return &user{http: &http.Client{Transport: tr, Timeout: waitTimeout}}
}

// user returns a user who has the CA and a token of the installation, if it needs them.
func (c *cluster) user(t *testing.T) *user {
	t.Helper()
	u := newUser(t)
	if c.ca == "" {
		return u
	}
	pem, err := os.ReadFile(c.ca)
	if err != nil {
		t.Fatal(err)
	}
	u.http.Transport.(*http.Transport).TLSClientConfig = trusting(pem)
	tokens, err := os.ReadFile(c.tokens())
	if err != nil {
		t.Fatal(err)
	}
	_, u.token, _ = strings.Cut(strings.TrimSpace(string(tokens)), ":")
	return u
}

func (u *user) do(req *http.Request) (*http.Response, error) {
	if u.token != "" && req.URL.Scheme == "https" {
		req.Header.Set("Authorization", "Bearer "+u.token)
	}
	return u.http.Do(req)
}

// command is a driver that runs a shell command, or a Spark application.
type command struct {
	name, shell string
	app         string // path of the application; empty: the command
	args        []string
	props       map[string]string
}

func (c command) body() []byte {
	r := api.CreateRequest{
		Action: api.ActionCreate, ClientSparkVersion: "3.5.1", AppArgs: []string{}, EnvironmentVariables: map[string]string{},
		SparkProperties: map[string]string{
			"spark.app.name": c.name, "spark.driver.memory": "64m", "spark.mesos.driver.memoryOverhead": "16",
		},
	}
	if c.app == "" {
		r.SparkProperties["spark.mesos.dispatcher.command"] = c.shell
	} else {
		r.AppResource, r.MainClass, r.AppArgs = "file:"+c.app, "org.example.App", c.args
	}
	maps.Copy(r.SparkProperties, c.props)
	raw, err := json.Marshal(r)
	if err != nil {
		panic(err)
	}
	return raw
}

// submit sends a submission once.
func (u *user) submit(ctx context.Context, rest string, c command, key string) (id string, o outcome, err error) {
	call := u.history.now()
	r, o, err := u.change(ctx, rest+"/v1/submissions/create", c.body(), key)
	u.history.submitted(c.name, r.SubmissionID, o, call)
	return r.SubmissionID, o, err
}

func (u *user) change(ctx context.Context, url string, body []byte, key string) (r api.SubmissionResponse, o outcome, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return r, refused, err
	}
	req.Header.Set("Content-Type", "application/json")
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := u.do(req)
	if err != nil {
		var dial *net.OpError
		if errors.As(err, &dial) && dial.Op == "dial" {
			return r, refused, err
		}
		return r, unknown, err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		return r, unknown, err
	}
	if resp.StatusCode != http.StatusOK {
		var e api.ErrorResponse
		err := fmt.Errorf("HTTP %d: %s", resp.StatusCode, raw)
		if json.Unmarshal(raw, &e) == nil && e.Outcome == api.OutcomeNotExecuted {
			return r, refused, err
		}
		return r, unknown, err
	}
	if err := json.Unmarshal(raw, &r); err != nil {
		return r, unknown, err
	}
	if !r.Success {
		return r, refused, fmt.Errorf("refused: %s", r.Message)
	}
	return r, acknowledged, nil
}

// kill asks one node after another to kill a driver, until one confirms it.
func (u *user) kill(ctx context.Context, c *cluster, id string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	var err error
	for try := 0; ctx.Err() == nil; try++ {
		call := u.history.now()
		r, o, problem := u.change(ctx, c.rest(try%c.nodes())+"/v1/submissions/kill/"+id, nil, "")
		// If a response was lost, the repeated kill reports that the driver has
		// already ended.
		over := strings.Contains(r.Message, "already terminated")
		u.history.killed(id, o, over, call)
		if problem == nil || over {
			return nil
		}
		if strings.Contains(r.Message, "Cannot find driver") {
			if u.history == nil {
				return problem
			}
			u.history.read(id, false, "", 0, call) // the history reports whether it may be gone
			return nil
		}
		err = problem
		pause(ctx, 10*time.Millisecond)
	}
	return fmt.Errorf("kill %s: %w: %w", id, ctx.Err(), err)
}

func (u *user) get(ctx context.Context, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := u.do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: HTTP %d: %s", url, resp.StatusCode, raw)
	}
	return json.Unmarshal(raw, into)
}

// drivers returns all drivers that a node knows, by id; consistency as in the
// API.
func (u *user) drivers(ctx context.Context, rest, consistency string) (map[string]api.Summary, error) {
	raw, err := u.listing(ctx, rest, consistency)
	if err != nil {
		return nil, err
	}
	all := make(map[string]api.Summary)
	for _, page := range raw {
		var drivers []api.Summary
		if err := json.Unmarshal(page, &drivers); err != nil {
			return nil, err
		}
		for _, d := range drivers {
			all[d.ID] = d
		}
	}
	return all, nil
}

// listing returns the raw list of drivers, page by page.
func (u *user) listing(ctx context.Context, rest, consistency string) (pages []json.RawMessage, err error) {
	q := url.Values{"limit": {"1000"}, "consistency": {consistency}}
	for {
		var page struct {
			Drivers    json.RawMessage
			NextCursor string
		}
		if err := u.get(ctx, rest+"/v1/drivers?"+q.Encode(), &page); err != nil {
			return nil, err
		}
		pages = append(pages, page.Drivers)
		if page.NextCursor == "" {
			return pages, nil
		}
		q.Set("cursor", page.NextCursor)
	}
}

func (u *user) driver(ctx context.Context, rest, id string) (*api.Driver, error) {
	d := new(api.Driver)
	return d, u.get(ctx, rest+"/v1/drivers/"+id, d)
}

// look records a node's response about a driver.
func (u *user) look(ctx context.Context, rest, id string) {
	call := u.history.now()
	d, err := u.driver(ctx, rest, id)
	switch {
	case err == nil:
		u.history.read(id, true, d.State, d.AttemptCount, call)
	case strings.Contains(err.Error(), "HTTP 404"):
		u.history.read(id, false, "", 0, call)
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
