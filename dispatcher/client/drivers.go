package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file has the calls for drivers in cluster mode: submitting, killing, resubmitting, listing and polling them.

// Submit submits a driver. It sets Action, and ClientSparkVersion if that is empty. SparkProperties
// needs spark.app.name; other maps and slices may be nil. An idempotency key makes the request safe to
// repeat; key may be empty.
//
// Errors: *APIError, with Status 200 if the dispatcher refused in Spark's way
// (queue full, not ready); ErrOutcomeUnknown; ErrUnavailable.
func (c *Client) Submit(ctx context.Context, r api.CreateRequest, key string) (*api.SubmissionResponse, error) {
	return c.create(ctx, "/v1/submissions/create", r, key)
}

// Replace is like Submit, but also kills the caller's drivers that have the same spark.app.name, other than runs of
// schedules. The new driver stays queued until they have ended. A refused submission kills nothing.
//
// Errors: those of Submit.
func (c *Client) Replace(ctx context.Context, r api.CreateRequest, key string) (*api.SubmissionResponse, error) {
	return c.create(ctx, "/v1/replacements", r, key)
}

// SubmitRun is like Submit, but starts nothing if the caller's run of that name has a live driver, or has succeeded in that
// generation. The response has the run's driver, and the decision in Run.
//
// Errors: those of Submit. If the submission is refused because the run has another job, the
// response with its Differences is returned along with the error.
func (c *Client) SubmitRun(ctx context.Context, r api.CreateRequest, run api.NamedRun, key string) (*api.SubmissionResponse, error) {
	q := url.Values{"name": {run.Name}, "generation": {run.Generation}, "replace": {strconv.FormatBool(run.Replace)}}
	q.Set("supersede", strconv.FormatBool(run.Supersede))
	if run.RequireSameJob {
		q.Set("requireSameJob", "true")
	}
	return c.create(ctx, "/v1/runs?"+q.Encode(), r, key)
}

// create posts a submission to one of the routes that accept Spark's CreateSubmissionRequest.
func (c *Client) create(ctx context.Context, path string, r api.CreateRequest, key string) (*api.SubmissionResponse, error) {
	body, err := encodeCreate(r)
	if err != nil {
		return nil, err
	}
	return c.doSparkChange(ctx, &request{method: http.MethodPost, path: path, body: body, key: key})
}

// DryRun checks a submission like Submit, and returns what would happen to it. Nothing is submitted.
// Errors: *APIError; ErrUnavailable.
func (c *Client) DryRun(ctx context.Context, r api.CreateRequest) (*api.DryRun, error) {
	return c.dryRun(ctx, r, "")
}

// DryRunReplace is like DryRun, and also lists the drivers that Replace would kill.
func (c *Client) DryRunReplace(ctx context.Context, r api.CreateRequest) (*api.DryRun, error) {
	return c.dryRun(ctx, r, "?replace=true")
}

// dryRun posts a submission to the route for dry runs. query is empty, or starts with a question mark.
func (c *Client) dryRun(ctx context.Context, r api.CreateRequest, query string) (*api.DryRun, error) {
	body, err := encodeCreate(r)
	if err != nil {
		return nil, err
	}
	return call[api.DryRun](ctx, c, &request{method: http.MethodPost, path: "/v1/drivers/dry-run" + query, body: body, readOnly: true})
}

// encodeCreate returns the JSON of a submission, after filling in the fields that Spark's dispatcher requires.
func encodeCreate(r api.CreateRequest) ([]byte, error) {
	r.Action = api.ActionCreate
	r.ClientSparkVersion = cmp.Or(r.ClientSparkVersion, "3.5.1")
	if r.AppArgs == nil {
		r.AppArgs = []string{}
	}
	if r.EnvironmentVariables == nil {
		r.EnvironmentVariables = map[string]string{}
	}
	body, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	return body, nil
}

// Kill ends a driver. It returns once the kill is committed, before the driver's task has ended. An
// idempotency key makes the request safe to repeat; key may be empty.
//
// Errors as for Submit. If the driver does not exist or has already ended, the
// error is an *APIError with Status 200.
func (c *Client) Kill(ctx context.Context, id, key string) (*api.SubmissionResponse, error) {
	return c.doSparkChange(ctx, &request{method: http.MethodPost, path: "/v1/submissions/kill/" + url.PathEscape(id), key: key})
}

// GiveUp ends a driver that waits for a silent agent, although its task may still be running. The task is killed if the
// agent returns. Errors as for Submit; ErrNotFound; ErrConflict if the driver has ended or its agent is not silent.
func (c *Client) GiveUp(ctx context.Context, id, key string) (*api.SubmissionResponse, error) {
	return c.doSparkChange(ctx, &request{method: http.MethodPost, path: "/v1/drivers/" + url.PathEscape(id) + "/give-up", key: key})
}

// doSparkChange sends a submission or a kill in Spark's protocol, where a refusal has status 200 and "success": false.
// For a refusal, it returns the response together with an *APIError.
func (c *Client) doSparkChange(ctx context.Context, r *request) (*api.SubmissionResponse, error) {
	a, err := c.do(ctx, r)
	if err != nil {
		return nil, err
	}
	return a.decodeSparkChange(r)
}

// decodeSparkChange returns the results of doSparkChange for the response to r.
func (a *attempt) decodeSparkChange(r *request) (*api.SubmissionResponse, error) {
	reply := new(api.SubmissionResponse)
	if err := a.decode(reply); err != nil {
		// The HTTP status means success, so the request was most likely executed.
		return nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	if !reply.Success {
		outcome := api.OutcomeNotExecuted
		isSubmission := r.body != nil // a kill has no body
		// An earlier attempt, whose response was lost, may have been accepted before the queue was full.
		if a.maybeExecuted && !a.repeated && isSubmission {
			outcome = api.OutcomeUnknown
		}
		return reply, &APIError{Server: a.server, Status: http.StatusOK, Message: reply.Message, Outcome: outcome}
	}
	return reply, nil
}

// Status returns a driver's status in Spark's protocol. Errors: ErrNotFound;
// *APIError; ErrUnavailable.
func (c *Client) Status(ctx context.Context, id string) (*api.SubmissionResponse, error) {
	a, err := c.do(ctx, &request{method: http.MethodGet, path: "/v1/submissions/status/" + url.PathEscape(id)})
	if err != nil {
		return nil, err
	}
	reply := new(api.SubmissionResponse)
	if err := a.decode(reply); err != nil {
		return nil, err
	}
	switch {
	case reply.DriverState == "NOT_FOUND":
		return reply, fmt.Errorf("%w: %s", ErrNotFound, id)
	case !reply.Success:
		return reply, &APIError{Server: a.server, Status: http.StatusOK, Message: reply.Message}
	}
	return reply, nil
}

// Get returns everything that is known about a driver. Errors: ErrNotFound (as
// *APIError); *APIError; ErrUnavailable.
func (c *Client) Get(ctx context.Context, id string) (*api.Driver, error) {
	d := new(api.Driver)
	if err := c.get(ctx, "/v1/drivers/"+url.PathEscape(id), d); err != nil {
		return nil, err
	}
	return d, nil
}

// ListOptions filter drivers. Zero values do not filter.
type ListOptions struct {
	States       []string // any of them
	Queue, Name  string
	User         string
	Labels       []string  // a driver must have all of them; each is key:value, or only a key
	Cause        string    // as in api.Summary
	Agent        string    // the id or the host of an agent on which it has been launched
	RunName      string    // the name of a NamedRun, of any user
	Text         string    // part of id, name, main class or user
	Since, Until time.Time // when it was submitted; with either, the history is searched too
	Limit        int       // drivers per page, at most 1000; 0: the server's default
	Cursor       string    // NextCursor of the previous page
	Why          bool      // also report in Reason what queued drivers are waiting for
	Stuck        bool      // only drivers that can never launch, or should have launched, started or ended by now
}

// query returns the options as the query of a URL, including its question mark, or "" if none is set.
func (o ListOptions) query() string {
	q := url.Values{"state": o.States}
	for _, l := range o.Labels {
		q.Add("label", strings.ReplaceAll(l, ",", `\,`)) // an unescaped comma would separate two labels
	}
	for name, v := range map[string]string{
		"queue": o.Queue, "name": o.Name, "user": o.User, "cause": o.Cause, "q": o.Text, "cursor": o.Cursor, "runName": o.RunName,
		"agent": o.Agent,
	} {
		if v != "" {
			q.Set(name, v)
		}
	}
	for name, t := range map[string]time.Time{"since": o.Since, "until": o.Until} {
		if !t.IsZero() {
			q.Set(name, strconv.FormatInt(t.UnixMilli(), 10))
		}
	}
	if o.Limit != 0 {
		q.Set("limit", strconv.Itoa(o.Limit))
	}
	for name, on := range map[string]bool{"why": o.Why, "stuck": o.Stuck} {
		if on {
			q.Set(name, "true")
		}
	}
	return strings.TrimSuffix("?"+q.Encode(), "?")
}

// List returns one page of drivers, latest first.
func (c *Client) List(ctx context.Context, o ListOptions) (*api.DriverList, error) {
	out := new(api.DriverList)
	if err := c.get(ctx, "/v1/drivers"+o.query(), out); err != nil {
		return nil, err
	}
	return out, nil
}

// Drivers yields the drivers of all pages of List, latest first. An error is the last value.
func (c *Client) Drivers(ctx context.Context, o ListOptions) iter.Seq2[api.Summary, error] {
	return func(yield func(api.Summary, error) bool) {
		for {
			page, err := c.List(ctx, o)
			if err != nil {
				yield(api.Summary{}, err)
				return
			}
			for _, d := range page.Drivers {
				if !yield(d, nil) {
					return
				}
			}
			if o.Cursor = page.NextCursor; o.Cursor == "" {
				return
			}
		}
	}
}

// Resubmit submits a driver again with its original submission, and returns the new driver. An
// idempotency key makes the request safe to repeat; key may be empty. Errors: ErrNotFound (as
// *APIError), and those of Submit.
func (c *Client) Resubmit(ctx context.Context, id, key string) (*api.Resubmission, error) {
	return c.resubmit(ctx, id, "", key)
}

// ResubmitOnce is like Resubmit, but skips a driver that has been resubmitted already, even by a concurrent
// request.
func (c *Client) ResubmitOnce(ctx context.Context, id, key string) (*api.Resubmission, error) {
	return c.resubmit(ctx, id, "?once=true", key)
}

// resubmit posts a resubmission. If a successful response cannot be decoded, the outcome counts as unknown.
func (c *Client) resubmit(ctx context.Context, id, query, key string) (*api.Resubmission, error) {
	a, err := c.do(ctx, &request{method: http.MethodPost, path: "/v1/drivers/" + url.PathEscape(id) + "/resubmit" + query, key: key})
	if err != nil {
		return nil, err
	}
	out := new(api.Resubmission)
	if err := a.decode(out); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return out, nil
}

// isSkip reports whether a response says that a resubmission was skipped. Config.OnRepeated is not called for such a
// response, because nothing was done.
func isSkip(body []byte) bool {
	var r api.Resubmission
	return json.Unmarshal(body, &r) == nil && r.Skipped
}

// Lookup is like Get, but returns a driver's outcome if its record has been deleted; see api.Driver.Forgotten.
func (c *Client) Lookup(ctx context.Context, id string) (*api.Driver, error) {
	d, _, err := c.lookup(ctx, id)
	return d, err
}

// Address returns where a user's unfinished driver with this name runs. An empty user is the caller. The result has only an
// ID and a State until the driver is running.
func (c *Client) Address(ctx context.Context, name, user string) (*api.Address, error) {
	q := url.Values{"name": {name}}
	if user != "" {
		q.Set("user", user)
	}
	a, err := c.do(ctx, &request{method: http.MethodGet, path: "/v1/address?" + q.Encode()})
	if err != nil {
		return nil, err
	}
	out := new(api.Address)
	return out, a.decode(out)
}

// lookup is like Lookup, and also returns the server that responded.
func (c *Client) lookup(ctx context.Context, id string) (d *api.Driver, server string, err error) {
	a, err := c.do(ctx, &request{method: http.MethodGet, path: "/v1/drivers/" + url.PathEscape(id) + "?outcome=true"})
	if err != nil {
		return nil, "", err
	}
	d = new(api.Driver)
	if err := a.decode(d); err != nil {
		return nil, "", err
	}
	return d, a.server, nil
}

// Poll yields the results of Lookup, errors included, until ctx ends or the caller stops. It asks five times a second
// at first, and later once a second. Like a stream, it learns the cluster's other members, and continues with them if
// its servers fail.
func (c *Client) Poll(ctx context.Context, id string) iter.Seq2[*api.Driver, error] {
	return func(yield func(*api.Driver, error) bool) {
		began := time.Now()
		var discoveredAt time.Time
		for {
			d, server, err := c.lookup(ctx, id)
			if err == nil && d.FinishedAt == nil && time.Since(discoveredAt) > time.Minute {
				c.discoverMembers(ctx, server)
				discoveredAt = time.Now()
			}
			if ctx.Err() != nil || !yield(d, err) {
				return
			}
			retry.Sleep(ctx, min(200*time.Millisecond+time.Since(began)/100, time.Second))
		}
	}
}
