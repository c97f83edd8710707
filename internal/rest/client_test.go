package rest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func connect(t *testing.T, servers ...string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Servers: servers, Token: annsToken, RetryFor: -1})
	assert.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestTheClientAndTheServerUnderstandEachOther(t *testing.T) {
	ctx := context.Background()
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.AnonymousReads = tokenFile(t, "ann:"+annsToken), false
	n := newNode()
	c := connect(t, listen(t, newServer(t, cfg, n)))
	app := func(name string) api.CreateRequest {
		return api.CreateRequest{AppResource: "app.jar", MainClass: "A", SparkProperties: map[string]string{"spark.app.name": name}}
	}
	key := client.NewKey()
	first, err := c.Submit(ctx, app("a"), key)
	assert.NoError(t, err)
	again, err := c.Submit(ctx, app("a"), key)
	if err != nil || again.SubmissionID != first.SubmissionID {
		t.Errorf("repeated: got %+v, %v, want the ID %s", again, err, first.SubmissionID)
	}
	for i := range 5 {
		if _, err := c.Submit(ctx, app(fmt.Sprint(i)), ""); err != nil {
			t.Fatal(err)
		}
	}
	if st, err := c.Status(ctx, first.SubmissionID); err != nil || st.DriverState != "QUEUED" {
		t.Errorf("Status: got %+v, %v, want QUEUED", st, err)
	}
	if d, err := c.Get(ctx, first.SubmissionID); err != nil || d.Name != "a" || d.User != "ann" {
		t.Errorf("Get: got %+v, %v, want the driver a of ann", d, err)
	}
	count := 0
	for _, err := range c.Drivers(ctx, client.ListOptions{States: []string{"QUEUED"}, Limit: 2}) {
		assert.NoError(t, err)
		count++
		n.submitNamed("late", "") // changes no page that follows
	}
	if count != 6 {
		t.Errorf("%d drivers listed, want 6", count)
	}
	if cl, err := c.Cluster(ctx); err != nil || cl.Leader != "n1" {
		t.Errorf("Cluster: got %+v, %v, want the leader n1", cl, err)
	}
	if k, err := c.Kill(ctx, first.SubmissionID, ""); err != nil || !k.Success {
		t.Errorf("Kill: got %+v, %v, want success", k, err)
	}
	var refused *client.APIError
	if _, err := c.Kill(ctx, "none", ""); !errors.As(err, &refused) || refused.Message != "Cannot find driver" {
		t.Errorf("Kill of none: got %v, want the refusal 'Cannot find driver'", err)
	}
	for _, lookUp := range []func() error{
		func() error { _, err := c.Get(ctx, "none"); return err }, func() error { _, err := c.Status(ctx, "none"); return err },
	} {
		if err := lookUp(); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("looking up none: got %v, want ErrNotFound", err)
		}
	}
	n.fail(raftstore.ErrOutcomeUnknown)
	if _, err := c.Submit(ctx, app("b"), ""); !errors.Is(err, client.ErrOutcomeUnknown) {
		t.Errorf("Submit with the outcome unknown: %v", err)
	}
	n.fail(raftstore.ErrNoLeader)
	if _, err := c.Submit(ctx, app("b"), ""); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOutcomeUnknown) {
		t.Errorf("Submit without a leader: got %v, want ErrUnavailable and not ErrOutcomeUnknown", err)
	}
}
