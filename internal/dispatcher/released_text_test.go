package dispatcher

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheElectionsThatReleasesHaveRecordedAreRecognized(t *testing.T) {
	for message, want := range map[string]bool{"term 7": true, "term 7, after n2": true, "term 71": false} {
		assert.Equal(t, message+" is of term 7", isElectionOf(&fsm.ClusterEvent{Message: message}, 7), want)
	}
}
