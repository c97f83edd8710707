package rest

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheSameKeyGivesTheFirstOutcome(t *testing.T) {
	n := newNode()
	s := newServer(t, testConfig(), n)
	first := do(s, "POST", "/v1/submissions/create", minimal, "Idempotency-Key", "k1")
	again := do(s, "POST", "/v1/submissions/create", minimal, "Idempotency-Key", "k1")
	if first.Body.String() != again.Body.String() || n.state.View().Len() != 1 {
		t.Errorf("got replies %s and %s, %d drivers, want the same reply twice and one driver", first.Body, again.Body, n.state.View().Len())
	}
	if first.Header().Get("Idempotency-Replayed") != "" || again.Header().Get("Idempotency-Replayed") != "true" {
		t.Errorf("got Idempotency-Replayed %q, then %q, want none, then true", first.Header().Get("Idempotency-Replayed"), again.Header().Get("Idempotency-Replayed"))
	}
	other := do(s, "POST", "/v1/submissions/create", strings.Replace(minimal, `"t"`, `"u"`, 1), "Idempotency-Key", "k1")
	if other.Code != 422 || !strings.Contains(other.Body.String(), `"outcome" : "not_executed"`) {
		t.Errorf("another request with the key: got %d %s, want 422 with %q", other.Code, other.Body, `"outcome" : "not_executed"`)
	}
	var reply api.SubmissionResponse
	assert.NoError(t, json.Unmarshal(first.Body.Bytes(), &reply))
	for range 2 {
		w := do(s, "POST", "/v1/submissions/kill/"+reply.SubmissionID, "", "Idempotency-Key", "k2")
		if !strings.Contains(w.Body.String(), "Removed driver while it's still pending") {
			t.Errorf("kill: got %s, want the removal of the pending driver", w.Body)
		}
	}
	if w := do(s, "POST", "/v1/submissions/kill/another", "", "Idempotency-Key", "k2"); w.Code != 422 {
		t.Errorf("kill of another driver with the key: status %d, body %s", w.Code, w.Body)
	}
}

func TestEachUserHasTheirOwnKeys(t *testing.T) {
	n := newNode()
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken+"\nbob:"+bobsToken)
	s := newServer(t, cfg, n)
	for _, token := range []string{annsToken, bobsToken, annsToken} {
		do(s, "POST", "/v1/submissions/create", minimal, "Idempotency-Key", "nightly", "Authorization", "Bearer "+token)
	}
	if drivers := n.state.View().Len(); drivers != 2 {
		t.Errorf("%d drivers of two users", drivers)
	}
}

func TestInvalidIdempotencyKeysAreRefused(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for _, key := range []string{"", strings.Repeat("x", 256), "a\tb", "é"} {
		if w := do(s, "POST", "/v1/submissions/create", minimal, "Idempotency-Key", key); w.Code != 400 {
			t.Errorf("key %.10q: got status %d, want 400", key, w.Code)
		}
	}
}

func TestWarningsReachTheClientBesideSparksFields(t *testing.T) {
	n := newNode()
	n.warn = []string{"spark.mesos.x: not known"}
	w := do(newServer(t, testConfig(), n), "POST", "/v1/submissions/create", minimal)
	if !strings.HasSuffix(w.Body.String(), ",\n  \"success\" : true,\n  \"warnings\" : [ \"spark.mesos.x: not known\" ]\n}") {
		t.Errorf("got body %s, want it to end with the success and the warnings", w.Body)
	}
}

// tracing is a node that proposes as a real one does, so that responses are cached.
type tracing struct{ *node }

func (n tracing) propose(ctx context.Context, r dispatcher.Request, number fsmpb.Number, body proto.Message) (*fsmpb.Result, error) {
	return propose.Traced(ctx, r.Trace, nodeLog{n.node}, number,
		propose.Stamp(time.Unix(1_700_000_000, 0), fsm.CommandName(number), r.Key), body)
}

func (n tracing) RevokeToken(ctx context.Context, name string, r dispatcher.Request) error {
	_, err := n.propose(ctx, r, fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: name})
	return err
}

func (n tracing) Backfill(ctx context.Context, b dispatcher.Backfill, r dispatcher.Request) (string, error) {
	result, err := n.propose(ctx, r, fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: b.Schedule, TimesMs: []int64{b.Times[0].UnixMilli()}})
	return result.GetDriverId(), err
}

func TestARetryThatReachesTheLogGetsTheOriginalResponse(t *testing.T) {
	n := newNode()
	n.set = fsm.CommandVersion
	n.login(t, "ann", fsm.RoleSubmit)
	n.login(t, "bob", fsm.RoleSubmit)
	n.scheduleOf(t, "ann")
	n.behind = n.state.View() // so the handler finds no cached response before it proposes
	s := newServer(t, testConfig(), tracing{n})
	backfill := func(end string) *httptest.ResponseRecorder {
		return do(s, "POST", "/v1/schedules/s/backfill", `{"from":"2023-01-01T00:00:00Z","to":"`+end+`"}`, "Idempotency-Key", "k")
	}
	original, retry := backfill("2023-01-01T00:00:00Z"), backfill("2023-01-01T01:00:00Z")
	assert.Equal(t, "the status of the backfill", original.Code, 201)
	assert.Equal(t, "the response to its retry", retry.Body.String(), original.Body.String())
	assert.Equal(t, headerReplayed, retry.Header().Get(headerReplayed), "true")

	assert.Contains(t, do(s, "DELETE", "/v1/tokens/ann", "").Body, `"schedules":["s"]`)
	for range 2 {
		assert.Contains(t, do(s, "DELETE", "/v1/tokens/bob", "", "Idempotency-Key", "k").Body, `"revoked":true}`)
	}
}
