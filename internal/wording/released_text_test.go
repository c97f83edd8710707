package wording

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheProblemThatReleasedNodesSendForADeniedQueueIsRecognized(t *testing.T) {
	s := new(api.Schedule)
	s.Skipped = 1
	s.Problem = "its runs are skipped, because its owner may not use its queue; allow the owner"
	assert.Contains(t, NotStarted(s), "or the queue refused them")
}
