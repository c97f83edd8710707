package dispatcher_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// An earlier release has accepted such drivers.
func TestAStoredDriverThatIsTooLargeIsNeitherLaunchedNorSubmittedAgain(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		spec, err := dispatcher.EncodeSpec(&launch.Description{
			Name: "d", Command: "true", Queue: launch.DefaultQueue, Cores: 1, MemoryMiB: 1024,
			Environment: []launch.KV{{Key: "BIG", Value: strings.Repeat("x", 70_000)}},
		})
		assert.NoError(t, err)
		id := s.apply(fsmpb.NumberSubmitDriver,
			&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "d", Queue: launch.DefaultQueue, Cores: 1, MemMib: 1024, Spec: spec}).DriverId
		offers(m, "o")
		s.in(id, fsm.DriverError)
		var invalid *launch.InvalidError
		_, err = s.svc.Resubmit(t.Context(), id, dispatcher.Request{})
		if !errors.As(err, &invalid) {
			t.Fatalf("submitting again: got the error %v, want an InvalidError", err)
		}
		assert.Contains(t, invalid.Reason, "the variable BIG")
	})
}
