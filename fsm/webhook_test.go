package fsm

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) setWebhook(queue, url string) {
	n.t.Helper()
	n.ok(fsmpb.NumberSetWebhook, &fsmpb.SetWebhook{Queue: queue, Url: url, Key: []byte("key"), User: "root"})
}

func (n *node) webhook(queue string) *Webhook {
	h, _ := n.s.View().Webhook(queue)
	return h
}

// failIn returns a driver of a queue that has failed.
func (n *node) failIn(queue string) string {
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.Queue, c.User = queue, "ann" })
	n.status(n.launch(id), fsmpb.TaskFailed)
	return id
}

// take makes the next message of up to count notices, and returns its index.
func (n *node) take(queue string, count uint32) uint64 {
	n.ok(fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{Queue: queue, Take: count})
	return n.webhook(queue).Sending.GetIndex()
}

// notices returns the kind and the subject of each notice that a webhook has not been told of.
func (n *node) notices(queue string) (all []string) {
	h := n.webhook(queue)
	for _, x := range slices.Concat(h.GetSending().GetNotices(), h.GetWaiting().GetNotices()) {
		all = append(all, x.Kind+" "+x.Subject)
	}
	return all
}

// smallWebhooks adds a webhook with all its fields.
func smallWebhooks(n *node) {
	n.setWebhook(AnyQueue, "http://127.0.0.1/hook")
	n.failIn("")
	n.ok(fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{
		Queue: AnyQueue, Sent: n.take(AnyQueue, 1), Problem: "down", Stuck: []*Notice{{Kind: fsmpb.NoticeDriverStuck, Subject: "d"}},
	})
}

// webhook draws a command about a webhook.
func (c *workload) webhook() (Number, proto.Message) {
	queue := oneOf(c, defaultQueue, AnyQueue)
	if c.oneIn(2) {
		return fsmpb.NumberSetWebhook, &fsmpb.SetWebhook{Queue: queue, Url: oneOf(c, "", "a", "b")}
	}
	return fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{
		Queue: queue, Take: oneOf[uint32](c, 0, 1, 100), Stuck: []*Notice{{Subject: c.user()}}, Unstuck: []string{c.user()},
	}
}

func TestOnlyDriversThatFailForGoodAreReported(t *testing.T) {
	n := subscribed(t)
	n.setWebhook(defaultQueue, "u")
	n.in(DriverFinished, false)
	n.in(DriverRetrying, true)
	n.kill(n.submit(nil))
	n.status(n.in(DriverKilling, false), fsmpb.TaskKilled)
	assert.Elements(t, "notices", n.notices(defaultQueue), nil)
	var want []string
	for _, state := range []TaskState{fsmpb.TaskFailed, fsmpb.TaskLost, fsmpb.TaskError, fsmpb.TaskKilled} {
		id := n.in(DriverRunning, false)
		n.status(id, state)
		n.status(id, state)
		want = append(want, "driver_failed "+id)
	}
	late := n.submit(func(c *fsmpb.SubmitDriver) { c.TimeLimits = &TimeLimits{QueueMs: 1} })
	n.now += 2
	n.expire(late)
	assert.Elements(t, "notices", n.notices(defaultQueue), append(want, "driver_failed "+late))
}

func TestApplicationsAreReportedOnceIfTheyFailInClientMode(t *testing.T) {
	n := subscribed(t)
	n.setWebhook(defaultQueue, "u")
	for _, id := range []string{"stopped", "silent", "removed"} {
		n.host(id)
	}
	n.hostFor("in-cluster", "fw-"+n.launch(n.submit(nil)), false)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "stopped"})
	n.appEvent("stopped", FrameworkRemove, "fw-stopped")
	n.appEvent("removed", FrameworkRemove, "fw-removed")
	for _, id := range []string{"silent", "removed", "in-cluster"} {
		n.do(fsmpb.NumberExpireApp, &fsmpb.ExpireApp{AppId: id, Heard: 1})
	}
	assert.Elements(t, "notices", n.notices(defaultQueue), []string{"application_failed removed", "application_failed silent"})
}

func TestMissedAndSkippedRunsAreReported(t *testing.T) {
	n := subscribed(t)
	n.setWebhook(defaultQueue, "u")
	n.scheduled("s", schedule.OverlapForbid)
	n.advance("s")
	assert.Elements(t, "notices", n.notices(defaultQueue), nil)
	late := n.due("s")
	late.Missed, late.MissedMs = 1, late.RunMs
	late.RunMs, late.NextMs = late.NextMs, late.NextMs+minuteMs
	n.ok(fsmpb.NumberAdvanceSchedule, late)
	assert.Elements(t, "notices", n.notices(defaultQueue), []string{"schedule_missed s", "schedule_skipped s"})
}

func TestAPrivateQueueIsReportedOnlyToItsOwnWebhook(t *testing.T) {
	n := subscribed(t)
	makePrivate := func(queue string) { n.quota(&Quota{Queue: queue, AllowedUsers: []string{"ann"}, Private: true}) }
	n.setWebhook(AnyQueue, "u")
	n.setWebhook("own", "u")
	makePrivate("own")
	makePrivate("without")
	own := n.failIn("own")
	open, later := n.failIn("open"), n.failIn("later")
	n.failIn("without")
	assert.Elements(t, "its own notices", n.notices("own"), []string{"driver_failed " + own})
	assert.Elements(t, "the notices of '*'", n.notices(AnyQueue), []string{"driver_failed " + open, "driver_failed " + later})
	n.take(AnyQueue, maxNotices)
	n.take("own", maxNotices)
	makePrivate("later")
	for name, want := range map[string]string{AnyQueue: open, "own": own} {
		if got := n.s.View().Sendable(n.webhook(name)); len(got) != 1 || got[0].Subject != want {
			t.Errorf("%s would be sent %v, want only %s", name, got, want)
		}
	}
}

func TestAMessageStaysTheSameUntilItIsDeliveredAndTheRestIsBounded(t *testing.T) {
	n := subscribed(t)
	n.setWebhook(defaultQueue, "old")
	first := n.failIn("")
	index := n.take(defaultQueue, 1)
	for range maxNotices + 7 {
		n.failIn("")
	}
	n.ok(fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{Queue: defaultQueue, Sent: index, Problem: "down"})
	assert.Equal(t, "the problem", n.webhook(defaultQueue).Problem, "down")
	n.setWebhook(defaultQueue, "new")
	n.restart()
	assert.Equal(t, "the message after a second take", n.take(defaultQueue, maxNotices), index)
	assert.Equal(t, "its subject", n.webhook(defaultQueue).Sending.Notices[0].Subject, first)
	assert.Equal(t, "the notices that are kept", len(n.notices(defaultQueue)), 1+maxNotices)

	delivered := &fsmpb.UpdateWebhook{Queue: defaultQueue, Sent: index}
	n.ok(fsmpb.NumberUpdateWebhook, delivered)
	n.take(defaultQueue, maxNotices)
	n.ok(fsmpb.NumberUpdateWebhook, delivered) // a repetition must not count for the next message
	assert.Equal(t, "the notices that are left", len(n.notices(defaultQueue)), maxNotices)
	assert.Equal(t, "those that are only counted", n.webhook(defaultQueue).Sending.Omitted, 7)
}

func TestAStuckJobIsReportedAgainOnlyAfterItHasMoved(t *testing.T) {
	n := subscribed(t)
	n.setWebhook(defaultQueue, "u")
	stuck := &fsmpb.UpdateWebhook{Queue: defaultQueue, Stuck: []*Notice{{Kind: fsmpb.NoticeDriverStuck, Subject: "d"}}}
	n.ok(fsmpb.NumberUpdateWebhook, stuck)
	n.restart()
	n.ok(fsmpb.NumberUpdateWebhook, stuck)
	assert.Equal(t, "notices", len(n.notices(defaultQueue)), 1)
	n.ok(fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{Queue: defaultQueue, Unstuck: []string{"d"}})
	n.ok(fsmpb.NumberUpdateWebhook, stuck)
	assert.Equal(t, "notices", len(n.notices(defaultQueue)), 2)
}

func TestARestoreKeepsThePresentWebhooksAndRepeatsNothing(t *testing.T) {
	n := subscribed(t)
	n.setWebhook(defaultQueue, "leaked")
	n.setWebhook("gone", "u")
	n.failIn("")
	running := n.in(DriverRunning, false)
	archive := n.archive()
	n.status(running, fsmpb.TaskFailed)
	n.ok(fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{Queue: defaultQueue, Sent: n.take(defaultQueue, maxNotices)})
	n.setWebhook(defaultQueue, "new")
	n.setWebhook("gone", "")
	undelivered := n.failIn("")
	n.goBackTo(archive)
	assert.Equal(t, "the URL", n.webhook(defaultQueue).Url, "new")
	assert.Equal(t, "the removed webhook", n.webhook("gone"), nil)
	assert.Elements(t, "notices", n.notices(defaultQueue), []string{"driver_failed " + undelivered})

	moved := newNode(t)
	moved.restoreAt(archive, Present{})
	assert.Equal(t, "the URL in a new cluster", moved.webhook(defaultQueue).Url, "leaked")
	assert.Equal(t, "its notices", len(moved.notices(defaultQueue)), 1)
}

func TestWrongCommandsAboutWebhooksAreRefused(t *testing.T) {
	n := subscribed(t)
	wantCode(t, n.do(fsmpb.NumberSetWebhook, &fsmpb.SetWebhook{Url: "u"}).Code, CodeMalformed)
	wantCode(t, n.do(fsmpb.NumberSetWebhook, &fsmpb.SetWebhook{Queue: "q", Url: strings.Repeat("u", maxText+1)}).Code, CodeMalformed)
	wantCode(t, n.do(fsmpb.NumberSetWebhook, &fsmpb.SetWebhook{Queue: "q"}).Code, CodeNotFound)
	wantCode(t, n.do(fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{Queue: "q", Take: 1}).Code, CodeNotFound)
	n.setWebhook("q", "u")
	assert.Equal(t, "the message without notices", n.take("q", 1), 0)
}
