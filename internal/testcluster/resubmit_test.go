package testcluster_test

import (
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// Several operators resubmit the same selection, and a node dies between the commit and its response.
func TestConcurrentSelectionsResubmitADriverOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl := clientOf(t, c)
		job := scheduled("@daily").Submission
		job.SparkProperties["spark.mesos.dispatcher.command"] = "false"
		first, err := cl.Submit(c.Ctx(), job, client.NewKey())
		c.Must(err)
		c.WaitDriverState(first.SubmissionID, fsm.DriverFailed)

		fp := c.Arm(dispatcher.FailSubmitted, testcluster.ActionCrash)
		ids, submitted := make([]string, 4), make(chan string, 4)
		var wg sync.WaitGroup
		for i := range ids {
			wg.Go(func() {
				out, err := cl.ResubmitOnce(c.Ctx(), first.SubmissionID, client.NewKey())
				if err != nil {
					t.Error(err)
					return
				}
				if ids[i] = out.ID; !out.Skipped {
					submitted <- out.ID
				}
			})
		}
		c.WaitTriggered(fp)
		wg.Wait()
		c.WaitReady()
		list, err := cl.List(c.Ctx(), client.ListOptions{})
		c.Must(err)
		if len(list.Drivers) != 2 {
			t.Fatalf("the drivers: got %+v, want 2", list.Drivers)
		}
		assert.Equal(t, "requests that submitted a driver", len(submitted), 1)
		for _, id := range ids {
			assert.Equal(t, "what the first driver was resubmitted as, compared with a response", list.Drivers[1].ResubmittedAs, id)
			assert.Equal(t, "what the new driver is a resubmission of", list.Drivers[0].ResubmissionOf, first.SubmissionID)
		}
	})
}
