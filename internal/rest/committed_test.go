package rest

import (
	"context"
	"net/http"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// deposedNode loses its leader right after it has committed a change.
type deposedNode struct {
	*node
	changed bool
}

func (n *deposedNode) SetQuota(context.Context, api.QuotaChange, dispatcher.Request) error {
	n.changed = true
	return nil
}

func (n *deposedNode) SetSchedule(
	context.Context, string, dispatcher.ScheduleTimes, launch.Submission, uint64, dispatcher.Request,
) ([]launch.Warning, error) {
	n.changed = true
	return nil, nil
}

func (n *deposedNode) View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error) {
	if n.changed {
		return nil, raftstore.ErrNoLeader
	}
	return n.node.View(ctx, c)
}

func TestACommittedChangeIsNotReportedAsNotExecuted(t *testing.T) {
	for _, c := range []struct{ method, path, body string }{
		{"POST", "/v1/quotas", `{"queue":"default","cores":1}`},
		{"PUT", "/v1/schedules/s", hourlySchedule},
	} {
		s := newServer(t, testConfig(), &deposedNode{node: newNode()})
		w := do(s, c.method, c.path, c.body)
		assert.Equal(t, c.path+": status", w.Code, http.StatusServiceUnavailable)
		assert.Equal(t, c.path+": outcome", errorOf(t, w.Body.Bytes()).Outcome, api.OutcomeUnknown)
	}
}

// incompleteImport loses its leader between the drivers and the completion.
type incompleteImport struct{ *importing }

func (incompleteImport) CompleteImport(context.Context, string) error { return raftstore.ErrNoLeader }

func TestAPartialImportIsNotReportedAsNotExecuted(t *testing.T) {
	s := newServer(t, testConfig(), incompleteImport{&importing{node: newNode()}})
	for drivers, want := range map[string]api.Outcome{"": notExecuted, driverJSON("a"): outcomeUnknown} {
		w := do(s, "POST", importPath, `{"frameworkId":"fw","complete":true,"drivers":[`+drivers+`]}`)
		assert.Equal(t, "outcome", errorOf(t, w.Body.Bytes()).Outcome, want)
	}
}

func TestAnImportThatHasRecordedDriversIsNotReportedAsNotExecuted(t *testing.T) {
	const body = `{"frameworkId":"fw","complete":true,"leftOut":{"digests":{"d":"a"}}}`
	expect(t, incompleteImport{&importing{node: newNode()}}, []expectation{{"POST", importPath, body, 503, `"unknown"`}})
}
