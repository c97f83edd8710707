package dispatcher_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestATokenExpiresInLogTime(t *testing.T) {
	wrongClock := func(c *dispatcher.Config) {
		c.Clock, c.LogTime = func() time.Time { return time.Now().Add(-24 * time.Hour) }, time.Now
	}
	onStage(t, wrongClock, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		text, err := s.svc.CreateToken(t.Context(), &fsm.Token{Name: "ci", Role: "read"}, time.Minute.Milliseconds())
		assert.NoError(t, err)
		for _, want := range []bool{true, false} {
			time.Sleep(30 * time.Second)
			if got := s.svc.Token(text) != nil; got != want {
				t.Errorf("the token is valid: %t, want %t", got, want)
			}
		}
	})
}

// cutOffLog cannot tell whether its state is current.
type cutOffLog struct{ *fake.Log }

func (cutOffLog) Linearize(context.Context) (uint64, error) { return 0, errBroken }

func TestTokensAndOwnersAreNotReadFromAStateThatMayBeStale(t *testing.T) {
	l := cutOffLog{&fake.Log{State: fsm.New()}}
	svc := dispatcher.NewService(dispatcher.Config{}, l, l.State)
	for _, err := range []error{errorOf(svc.Tokens(t.Context())), errorOf(svc.Driver(t.Context(), "d", dispatcher.Linearizable))} {
		if !errors.Is(err, errBroken) {
			t.Errorf("got %v, want the error of the log", err)
		}
	}
}

func TestTokensAreListedByNameAndAnUnknownSecretHasNone(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		for _, name := range []string{"d", "b", "e", "a", "c"} {
			assert.NoError(t, errorOf(s.svc.CreateToken(t.Context(), &fsm.Token{Name: name, Role: "read"}, 0)))
		}
		all, err := s.svc.Tokens(t.Context())
		assert.NoError(t, err)
		names := ""
		for _, k := range all {
			names += k.Name
		}
		assert.Equal(t, "names", names, "abcde")
		assert.Equal(t, "an unknown secret is valid", s.svc.Token("unknown") != nil, false)
	})
}
