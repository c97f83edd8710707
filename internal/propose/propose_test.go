package propose

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// script is a log with predefined results.
type script struct {
	answers []any // an error, or the code of a result
	entries []string
}

func (s *script) Propose(_ context.Context, data []byte) ([]byte, error) {
	s.entries = append(s.entries, string(data))
	next := s.answers[0]
	s.answers = s.answers[1:]
	if err, failed := next.(error); failed {
		return nil, err
	}
	return proto.Marshal(&fsmpb.Result{Code: uint32(next.(fsm.Code))})
}

func (s *script) WaitLeader(ctx context.Context) error { return ctx.Err() }

func TestAProposalIsRetriedUntilItsOutcomeIsKnown(t *testing.T) {
	other := errors.New("another error")
	for _, c := range []struct {
		name    string
		answers []any
		want    any
		unknown bool
	}{
		{"at once", []any{fsm.CodeOK}, fsm.CodeOK, false},
		{"a refusal", []any{fsm.CodeQueueFull}, fsm.CodeQueueFull, false},
		{"through an election", []any{raftstore.ErrNoLeader, raftstore.ErrNotLeader, fsm.CodeOK}, fsm.CodeOK, false},
		{"after a lost answer", []any{raftstore.ErrOutcomeUnknown, fsm.CodeOK}, fsm.CodeOK, false},
		{"a refusal that may precede the first attempt", []any{raftstore.ErrOutcomeUnknown, fsm.CodeQueueFull}, raftstore.ErrOutcomeUnknown, true},
		{"likewise, not ready", []any{raftstore.ErrOutcomeUnknown, fsm.CodeNotReady}, raftstore.ErrOutcomeUnknown, true},
		{"likewise, forbidden", []any{raftstore.ErrOutcomeUnknown, fsm.CodeForbidden}, raftstore.ErrOutcomeUnknown, true},
		{"another error", []any{other}, other, false},
		{"another error after a lost response", []any{raftstore.ErrOutcomeUnknown, other}, other, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			log := &script{answers: c.answers}
			r, err := WithRetry(t.Context(), log, fsmpb.NumberStopApp, fsm.Stamp{RequestID: fsm.RequestID{1}, TimeMs: 1}, &fsmpb.StopApp{AppId: "a"})
			if want, isError := c.want.(error); isError {
				if !errors.Is(err, want) {
					t.Errorf("Until returned error %v, want %v", err, want)
				}
				if errors.Is(err, raftstore.ErrOutcomeUnknown) != c.unknown {
					t.Errorf("Until returned error %v, want outcome unknown = %t", err, c.unknown)
				}
			} else if err != nil || fsm.Code(r.Code) != c.want {
				t.Errorf("Until = %v, %v; want code %v", r, err, c.want)
			}
			for _, e := range log.entries {
				if e != log.entries[0] {
					t.Error("a retry uses another request id")
				}
			}
		})
	}
	t.Run("until ctx ends", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := WithRetry(ctx, &script{answers: []any{fmt.Errorf("x: %w", raftstore.ErrNoLeader)}},
			fsmpb.NumberStopApp, fsm.Stamp{}, &fsmpb.StopApp{})
		if !errors.Is(err, raftstore.ErrNoLeader) {
			t.Errorf("Until with a canceled context returned %v, want ErrNoLeader", err)
		}
	})
}

// lossyLog applies each command, but loses every other response.
type lossyLog struct {
	state *fsm.State
	index uint64
}

func (l *lossyLog) Propose(_ context.Context, data []byte) ([]byte, error) {
	l.index++
	out := l.state.Apply(l.index, fsm.StampClock(data, 1, fsm.CommandVersion))
	if l.index%2 == 1 {
		return nil, raftstore.ErrOutcomeUnknown
	}
	return out, nil
}

func (l *lossyLog) WaitLeader(context.Context) error { return nil }

func TestOnlyAClientsRepetitionIsReportedAsOne(t *testing.T) {
	log := &lossyLog{state: fsm.New()}
	for i, want := range []bool{false, true} {
		r, err := WithRetry(t.Context(), log, fsmpb.NumberPruneFiles, Stamp(time.Unix(int64(i+1), 0), "prune", "key"), &fsmpb.PruneFiles{})
		if err != nil || r.RepeatedRequest != want {
			t.Errorf("request %d: got %v, %v; want repeated = %t", i+1, r, err, want)
		}
	}
}

// These ids are in the logs of all releases. With others, a request that is repeated during an
// upgrade would be a new one.
func TestAKeyHasTheSameIDInEveryRelease(t *testing.T) {
	s := Stamp(time.UnixMilli(5), "submit", "K")
	if hex.EncodeToString(s.RequestID[:]) != "683c1a01d5b899fb4c18e36a62386784" {
		t.Errorf("request ID = %x, want 683c1a01d5b899fb4c18e36a62386784", s.RequestID[:])
	}
	if s.TimeMs != 5 || s.Fingerprint == 0 || s.FormerID != (fsm.RequestID{}) {
		t.Errorf("stamp = %+v, want time 5, a fingerprint and no former ID", s)
	}
	of := Stamp(time.UnixMilli(5), "submit", "user\x00K")
	assert.Equal(t, "the former ID with a user", of.FormerID, s.RequestID)
	assert.Equal(t, "the request ID with a user", hex.EncodeToString(of.RequestID[:]), "b4087668b3a619d6780c7dfc7b31f581")
	a, b := Stamp(time.Now(), "submit", ""), Stamp(time.Now(), "submit", "")
	if a.RequestID == b.RequestID {
		t.Errorf("the IDs of two requests without a key: got %x twice, want different ones", a.RequestID)
	}
	assert.Equal(t, "the fingerprint without a key", a.Fingerprint, 0)
}
