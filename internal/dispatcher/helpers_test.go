package dispatcher_test

import (
	"maps"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func commandWith(key, value string) launch.Submission {
	sub := launch.Submission{Properties: maps.Clone(command.Properties)}
	sub.Properties[key] = value
	return sub
}

func errorOf[T any](_ T, err error) error { return err }

// runOf creates the schedule "s", and returns a run of it.
func (s *stage) runOf(sub launch.Submission) string {
	s.t.Helper()
	assert.NoError(s.t, errorOf(s.svc.SetSchedule(s.t.Context(), "s", daily, sub, 0, dispatcher.Request{})))
	id, err := s.svc.RunSchedule(s.t.Context(), "s", dispatcher.Request{})
	assert.NoError(s.t, err)
	return id
}
