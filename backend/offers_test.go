package backend

import (
	"slices"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func wantWithin(t *testing.T, tasks []mesos.TaskInfo, limit int) {
	t.Helper()
	if size := (&mesos.Offer_Operation_Launch{TaskInfos: tasks}).Size(); size > limit {
		t.Errorf("%d tasks have %d bytes, more than %d", len(tasks), size, limit)
	}
}

func TestLargeExecutorsAreSpreadOverSeveralOffers(t *testing.T) {
	s := newSuite(t, "spark.executor.cores", "1", "spark.cores.max", "200", "spark.executorEnv.BIG", strings.Repeat("x", 50_000))
	s.offer(offerOf("1", 100*execMem, 100), offerOf("2", 100*execMem, 100))
	launched := 0
	for _, offer := range []string{"o1", "o2"} {
		tasks := s.launched(offer)
		wantWithin(t, tasks, mesossize.MaxBatch)
		assert.Equal(t, "refusal of the rest", s.answer(offer).Refuse, 0)
		launched += len(tasks)
	}
	assert.Equal(t, "intents", len(slices.Collect(liveOf(s.cfg.State.View(), "app"))), launched)
	s.offer(offerOf("3", 100*execMem, 100))
	assert.Equal(t, "all executors", launched+len(s.launched("o3")), 200)
}

func TestExecutorsThatCannotStartAreNotLaunched(t *testing.T) {
	big := []string{"spark.executorEnv.BIG", strings.Repeat("x", mesossize.MaxArgument)}
	coarse, fine := newSuite(t, big...), newFineSuite(t, nil, big...)
	for s, status := range map[*suite]func() Status{coarse: coarse.Status, fine.suite: fine.Status} {
		s.offer(offerOf("1", 2*execMem, 4))
		s.refused("o1")
		assert.ErrorContains(t, status().Problem, "the variable BIG")
	}
}

func TestLargeTasksAreSpreadOverSeveralOffers(t *testing.T) {
	s := newFineSuite(t, nil)
	data := make([]byte, MaxTaskData)
	s.give(TaskDescription{ID: 0, ExecutorID: "s1", Data: data}, TaskDescription{ID: 1, ExecutorID: "s1", Data: data})
	s.offer(s.offerAgain("1", "first"))
	assert.Equal(t, "tasks", len(s.launched("first")), 1)
	assert.Equal(t, "refusal of the rest", s.answer("first").Refuse, 0)
	s.ended(1, mesosutil.TaskLost)
	assert.Equal(t, "intents", len(slices.Collect(liveOf(s.state.View(), "app"))), 1)

	// One such task fills a batch; after a small one, the whole agent is shown again.
	s.run(2, "1")
	s.run(3, "1")
	var cores []int
	s.tasks.note(func() {
		for _, offers := range s.tasks.offers {
			cores = append(cores, offers[0].Cores)
		}
	})
	if !slices.Equal(cores, []int{7, 1, 8}) {
		t.Errorf("the scheduler was shown %v cores", cores)
	}
}
