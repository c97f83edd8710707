package testcluster_test

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestANodeThatStopsAnswersTheRequestsThatItHas(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		follower := c.Others(c.WaitReady())[0]
		for _, n := range c.Nodes() {
			n.Disk.Slow(50 * time.Millisecond)
		}
		answer := make(chan testcluster.Response)
		go func() {
			answer <- follower.Submit(t.Context(), testcluster.Submission{Key: "d", Command: c.Journal.RunUntilEnd("d")})
		}()
		time.Sleep(25 * time.Millisecond)
		follower.Stop()
		if a := <-answer; a.Outcome != testcluster.Acked {
			t.Errorf("got %+v, want it acknowledged", a)
		}
	})
}

func TestATransferToAnUnknownNodeFails(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		if _, err := clientOf(t, c).Transfer(c.Ctx(), "nobody"); err == nil {
			t.Error("it is reported as a success")
		}
	})
}
