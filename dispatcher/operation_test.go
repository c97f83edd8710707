package dispatcher

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheServiceSupportsExactlyTheFieldsOfAnOperation(t *testing.T) {
	for field, want := range map[string]bool{
		"Backfill": true, "Backfill.Period": true, "Retirement.Force": true,
		"": false, "Future": false, "Backfill.Future": false, "Backfill.Period.Future": false,
	} {
		if got := new(Service).Supports(field); got != want {
			t.Errorf("Supports(%q) = %t, want %t", field, got, want)
		}
	}
}

func TestAnOperationWithTwoFieldsIsRefused(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	_, err := s.Perform(t.Context(), Operation{Backfill: &Backfill{}, Retirement: &Retirement{}}, Request{})
	assert.ErrorContains(t, err, "exactly one field")
}
