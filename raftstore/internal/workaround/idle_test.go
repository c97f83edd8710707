package workaround

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestEmptyAppendsPauseOnlyWhileAFollowerHasNothingToLearn(t *testing.T) {
	for name, event := range map[string]func(Transport){
		"a new entry": func(trans Transport) { trans.idle.appended(8) },
		"a rejected heartbeat": func(trans Transport) {
			_ = trans.AppendEntries("follower", "follower", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var appends atomic.Int64
			trans, pipe := connectTo(t, func(q *raft.AppendEntriesRequest) bool { return q.PrevLogEntry > 0 && appends.Add(1) > 0 })
			trans.idle.appended(7)
			send := func(commit uint64) {
				if _, err := pipe.AppendEntries(&raft.AppendEntriesRequest{PrevLogEntry: 7, LeaderCommitIndex: commit}, &raft.AppendEntriesResponse{}); err != nil {
					t.Error(err)
				}
				<-pipe.Consumer()
			}
			inFiveSeconds := func(commit uint64) int64 {
				for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
					send(commit)
				}
				return appends.Swap(0)
			}
			if got := inFiveSeconds(6); got != 500 {
				t.Errorf("%d appends while an entry is not committed, want all 500", got)
			}
			if got := inFiveSeconds(7); got < 5 || got > 15 {
				t.Errorf("%d appends once everything is committed, want 5 to 15", got)
			}
			go send(7)
			synctest.Wait()
			before := appends.Load()
			event(trans)
			synctest.Wait()
			if after := appends.Load(); before != 0 || after != 1 {
				t.Errorf("%d appends before %s and %d after it, want 0 and 1", before, name, after)
			}
		})
	}
}
