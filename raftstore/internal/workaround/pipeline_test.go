package workaround

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestEmptyAppendsPauseOnlyWhileAFollowerHasNothingToLearn(t *testing.T) {
	for name, c := range map[string]struct {
		event func(Transport)
		sent  int64
	}{
		"a new entry": {func(trans Transport) { trans.notifier.observeAppend(8) }, 0},
		"a rejected heartbeat": {func(trans Transport) {
			_ = trans.AppendEntries("follower", "follower", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var appends atomic.Int64
			trans, pipe := connectTo(t, func(q *raft.AppendEntriesRequest) bool { return q.PrevLogEntry > 0 && appends.Add(1) > 0 })
			trans.notifier.observeAppend(7)
			offer := func() {
				time.Sleep(RaftCommitTimeout)
				sent, err := pipe.AppendEntries(&raft.AppendEntriesRequest{PrevLogEntry: 7}, &raft.AppendEntriesResponse{})
				if err != nil {
					t.Error(err)
				}
				if sent != nil {
					<-pipe.Consumer()
				}
			}
			inFiveSeconds := func(commit uint64) int64 {
				pipe.(*pipeline).transport.commitIndex = func() uint64 { return commit }
				for end := time.Now().Add(5 * time.Second); time.Now().Before(end); {
					offer()
				}
				return appends.Swap(0)
			}
			if got := inFiveSeconds(6); got < 250 || got > 500 {
				t.Errorf("%d appends while an entry is not committed, want 250 to 500", got)
			}
			if got := inFiveSeconds(7); got < 5 || got > 15 {
				t.Errorf("%d appends once everything is committed, want 5 to 15", got)
			}
			began := time.Now()
			time.AfterFunc(maxIdleDelay/2, func() { c.event(trans) })
			offer()
			if held, sent := time.Since(began), appends.Load(); held != maxIdleDelay/2 || sent != c.sent {
				t.Errorf("%s after %v: raft waited %v and sent %d appends, want %d", name, maxIdleDelay/2, held, sent, c.sent)
			}
		})
	}
}

func TestAHeldAppendDoesNotCarryTheCommitIndexOfALaterLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, pipe := connectTo(t, func(*raft.AppendEntriesRequest) bool { return true })
		trans, leads := &pipe.(*pipeline).transport, true
		trans.isLeaderInTerm = func(uint64) bool { return leads }
		trans.commitIndex = func() uint64 {
			leads = false
			return 7
		}
		if sent, _ := pipe.AppendEntries(&raft.AppendEntriesRequest{PrevLogEntry: 7}, &raft.AppendEntriesResponse{}); sent != nil {
			t.Errorf("a former leader sent the commit index %d", sent.Request().LeaderCommitIndex)
		}
	})
}

func TestAnEmptyAppendHoldsUpNoNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 50 * time.Millisecond
		trans, pipe := connectTo(t, func(q *raft.AppendEntriesRequest) bool {
			time.Sleep(time.Duration(len(q.Entries)) * roundTrip)
			return true
		})
		var commit atomic.Uint64
		pipe.(*pipeline).transport.commitIndex = commit.Load
		send := func(q raft.AppendEntriesRequest) (told uint64) {
			if _, err := pipe.AppendEntries(&q, &raft.AppendEntriesResponse{}); err != nil {
				t.Error(err)
			}
			return q.LeaderCommitIndex
		}
		began := time.Now()
		time.AfterFunc(roundTrip, func() {
			commit.Store(1)
			trans.OnCommit()
		})
		send(raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1}}})
		time.Sleep(RaftCommitTimeout)
		if told := send(raft.AppendEntriesRequest{PrevLogEntry: 1}); told != 1 {
			t.Errorf("the message after an entry has the commit index %d, want 1", told)
		}
		if took := time.Since(began); took != roundTrip {
			t.Errorf("the messages took %v, want %v", took, roundTrip)
		}
	})
}
