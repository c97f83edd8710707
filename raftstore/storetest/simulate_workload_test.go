package storetest

import (
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestTheSummaryTellsFaultsFromTheProgramsMistakes(t *testing.T) {
	var outcomes tally
	for _, err := range []error{
		nil, nil, &raftstore.CommandError{Text: "no"}, raftstore.ErrOutcomeUnknown, raftstore.ErrRemoved,
		raftstore.ErrTooLarge, errors.Join(raftstore.ErrOutcomeUnknown, raftstore.ErrResultLost),
	} {
		outcomes.add(7, err, isFromFault(err))
	}
	assert.Contains(t, &outcomes, "2 commands succeeded", "1 got an error from apply (such as 7: no)",
		"2 were refused (such as 7: "+raftstore.ErrTooLarge.Error(), "2 were interrupted")
}
