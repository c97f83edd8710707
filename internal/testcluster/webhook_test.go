package testcluster_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// receiver is the webhook of the default queue.
type receiver struct {
	c       *testcluster.Cluster
	webhook api.NewWebhook
	down    atomic.Bool

	mu       sync.Mutex
	messages []api.Notification // including those that it has refused
	times    []time.Time
}

func newReceiver(t *testing.T, c *testcluster.Cluster) *receiver {
	r := &receiver{c: c}
	listener := assert.Must(c.Loopback.Listen("127.0.0.1:0"))
	server := &http.Server{Handler: r}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	c.WaitReady()
	r.webhook.URL = "http://" + listener.Addr().String() + "/hunter2"
	r.webhook.Secret = api.WebhookSecretPrefix + strings.Repeat("A", 32)
	assert.Must(clientOf(t, c).SetWebhook(c.Ctx(), "default", r.webhook))
	return r
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var m api.Notification
	if json.NewDecoder(request.Body).Decode(&m) != nil || r.down.Load() {
		w.WriteHeader(http.StatusBadGateway)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.messages, r.times = append(r.messages, m), append(r.times, time.Now())
}

func (r *receiver) all() ([]api.Notification, []time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.messages), slices.Clone(r.times)
}

// await waits for n requests, and returns their messages.
func (r *receiver) await(n int) (messages []api.Notification) {
	r.c.Until(fmt.Sprint(n, " messages"), func() bool {
		messages, _ = r.all()
		return len(messages) >= n
	})
	return messages
}

// summary returns the kind and the subject of each message so far.
func (r *receiver) summary() (lines []string) {
	for _, m := range r.await(0) {
		lines = append(lines, m.Kind+" "+m.Subject)
	}
	return lines
}

func submitFailure(c *testcluster.Cluster, key string) string {
	return c.Submit(c.WaitReady(), testcluster.Submission{Key: key, Command: c.Journal.RunFor(key, 0, 1)})
}

func commitAsLeader(c *testcluster.Cluster, n fsmpb.Number, body proto.Message) {
	store := c.WaitReady().Inside().Store()
	w := framework.Writer{Log: store, Term: store.Status().Term, Clock: time.Now}
	c.Must(w.Do(c.Ctx(), n, body))
}

// The leader dies after the receiver has accepted a message, but before that is committed.
func TestTheNextLeaderRepeatsAMessageWithItsID(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		r := newReceiver(t, c)
		fp := c.Arm(dispatcher.FailWebhookCalled, testcluster.ActionCrash)
		command := failsWith(c, "stderr", "java.lang.Error: the-output") + " the-argument"
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d", Command: command, Conf: map[string]string{"spark.app.name": command}})
		c.WaitTriggered(fp)
		got := r.await(2)
		time.Sleep(5 * time.Second)
		assert.Elements(t, "messages", r.summary(), []string{"driver_failed " + id, "driver_failed " + id})
		assert.Equal(t, "the id of the repetition", got[1].ID, got[0].ID)
		assert.NotContains(t, fmt.Sprint(got), "the-output", "the-argument")
		page := assert.Must(c.HTTP.Get(got[1].Link))
		defer page.Body.Close()
		assert.Equal(t, "the status of the link", page.StatusCode, http.StatusOK)
		c.Same()
	})
}

func TestADeadReceiverGetsGrowingPausesAWarningAndThenASummary(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 1})
		r, cl := newReceiver(t, c), clientOf(t, c)
		r.down.Store(true)
		submitFailure(c, "first")
		r.await(1)
		for i := range 8 {
			submitFailure(c, fmt.Sprint("d", i))
		}
		r.await(4)
		_, times := r.all()
		for i, pause := range []time.Duration{2 * time.Second, 4 * time.Second, 8 * time.Second} {
			if got := times[i+1].Sub(times[i]); got < pause || got > pause+2*time.Second {
				t.Errorf("pause %d took %s, want %s", i, got, pause)
			}
		}
		cluster, list := assert.Must(cl.Cluster(c.Ctx())), assert.Must(cl.Webhooks(c.Ctx()))
		assert.Contains(t, cluster.Nodes[0].Warning, "webhook of queue 'default'", "status 502")
		assert.Equal(t, "the undelivered failures", list.Webhooks[0].Undelivered, 9)
		_, err := cl.TestWebhook(c.Ctx(), "default")
		assert.ErrorContains(t, err, "status 502")
		assert.NotContains(t, fmt.Sprint(cluster, list, err, assert.Must(cl.Journal(c.Ctx()))), "hunter2", "AAAA")

		r.down.Store(false)
		time.Sleep(20 * time.Second)
		got := r.await(7)
		assert.Equal(t, "the id after the outage", got[5].ID, got[0].ID)
		assert.Equal(t, "the last message", fmt.Sprint(got[6].Kind, got[6].Count, len(got[6].Failures), len(got)), "summary8 8 7")
		assert.Equal(t, "the warning", assert.Must(cl.Cluster(c.Ctx())).Nodes[0].Warning, "")

		r.down.Store(true)
		submitFailure(c, "later")
		r.await(9)
		if _, times = r.all(); times[8].Sub(times[7]) > 4*time.Second {
			t.Errorf("the first pause of the next outage took %s, want 2s", times[8].Sub(times[7]))
		}
	})
}

func TestASteadyStreamOfFailuresMakesOneMessageAMinute(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 1})
		r := newReceiver(t, c)
		for i := range 20 {
			submitFailure(c, fmt.Sprint("d", i))
			time.Sleep(2 * time.Second)
		}
		assert.Equal(t, "the messages in 40 s", len(r.summary()), 5)
		time.Sleep(25 * time.Second)
		assert.Equal(t, "the failures in the summary", r.await(6)[5].Count, 15)
	})
}

func TestStuckJobsAreReportedOnceAcrossAFailover(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		c := h.Cluster
		r, cl := newReceiver(t, c), clientOf(t, c)
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "huge", Conf: map[string]string{"spark.driver.cores": "9999"}})
		for app, cores := range map[string]string{"starved": "9999", "idle": "1"} {
			a := application(app, "spark.executor.cores", cores, "spark.dynamicAllocation.enabled", "true")
			a.FailoverTimeoutMs = time.Hour.Milliseconds()
			_, _, err := cl.RegisterApp(c.Ctx(), a, "", 0)
			c.Must(err)
		}
		c.Must(cl.SetAppTotals(c.Ctx(), "starved", api.AppTotals{Totals: []api.ProfileTotal{{Total: 1}}}))
		time.Sleep(80 * time.Second)
		assert.Elements(t, "messages", r.summary(), []string{"driver_stuck " + id})
		c.WaitReady().Crash()
		time.Sleep(6 * time.Minute)
		assert.Elements(t, "messages", r.summary(), []string{"driver_stuck " + id, "application_stuck starved"})
		assert.Must(cl.Kill(c.Ctx(), id, ""))
		time.Sleep(70 * time.Second)
		hook, _ := c.WaitReady().State().View().Webhook("default")
		assert.Elements(t, "the jobs that it remembers", hook.Stuck, []string{"starved"})
	})
}

func TestNothingIsSentAfterARestoreUntilTheClusterResumes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 1})
		r, cl := newReceiver(t, c), clientOf(t, c)
		early := c.Submit(c.WaitReady(), testcluster.Submission{Key: "early"})
		c.WaitDriverState(early, fsm.DriverRunning)
		var backup bytes.Buffer
		c.Must(cl.SaveSnapshot(c.Ctx(), &backup))
		c.End("early", 1)
		r.await(1)
		time.Sleep(time.Second)
		c.Must(cl.RestoreSnapshot(c.Ctx(), &backup))
		late := submitFailure(c, "late")
		time.Sleep(10 * time.Second)
		assert.Elements(t, "messages during the pause", r.summary(), []string{"driver_failed " + early})
		resume(t, c)
		time.Sleep(5 * time.Second)
		assert.Elements(t, "messages", r.summary(), []string{"driver_failed " + early, "driver_failed " + late})
	})
}

// A retry that cannot be launched never fails for good, so nothing else would report it.
func TestARetryThatIsNotLaunchedIsReportedAsStuck(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 1})
		r, cl := newReceiver(t, c), clientOf(t, c)
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "stream", Supervise: true})
		c.WaitRuns("stream", 1)
		assert.Must(cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Running: new(uint32(1))}))
		c.Submit(c.WaitReady(), testcluster.Submission{Key: "other"})
		c.End("stream", 1)
		c.WaitDriverState(id, fsm.DriverRetrying)
		time.Sleep(5 * time.Minute)
		assert.Elements(t, "messages after five minutes", r.summary(), nil)
		time.Sleep(2 * time.Minute)
		assert.Elements(t, "messages", r.summary(), []string{"driver_stuck " + id})
	})
}

func TestAnApplicationThatIsPausedOrHasFailedIsNotStuck(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Nodes: 1, Conf: map[string]string{"spark.mesos.dispatcher.queue.finance": "0"}})
		c := h.Cluster
		r, cl := newReceiver(t, c), clientOf(t, c)
		assert.Must(cl.SetWebhook(c.Ctx(), "finance", r.webhook))
		assert.Must(cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "finance", Paused: new(true)}))
		for id, properties := range map[string][]string{"paused": {"spark.mesos.dispatcher.app.queue", "finance"}, "removed": nil} {
			a := application(id, append(properties, "spark.executor.cores", "9999")...)
			a.FailoverTimeoutMs = time.Hour.Milliseconds()
			h.register(a)
			h.scale(id, 1)
		}
		time.Sleep(5 * time.Second)
		removed, _ := c.WaitReady().State().App("removed")
		commitAsLeader(c, fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
			AppId: removed.ID, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkRemove, FrameworkId: removed.Framework.ID},
		})
		time.Sleep(7 * time.Minute)
		assert.Elements(t, "messages", r.summary(), []string{"application_failed removed"})
	})
}

func TestAMessageLacksTheSecretsInAnApplicationsName(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Nodes: 1})
		r := newReceiver(t, h.Cluster)
		a := application("silent", "spark.db.password", "correct-horse")
		a.Name, a.FailoverTimeoutMs = "load as correct-horse", 10_000
		h.register(a)
		time.Sleep(20 * time.Second)
		got := r.await(1)[0]
		assert.NotContains(t, fmt.Sprint(got), "correct-horse")
		assert.Equal(t, "the name", got.Name, h.status("silent").Name)
	})
}

func TestANewURLIsTriedAtOnceAndGetsNothingOfAQueueThatHasBecomePrivate(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 1, Conf: map[string]string{"spark.mesos.dispatcher.queue.finance": "0"}})
		r, cl := newReceiver(t, c), clientOf(t, c)
		assert.Must(cl.RemoveWebhook(c.Ctx(), "default"))
		assert.Must(cl.SetWebhook(c.Ctx(), fsm.AnyQueue, r.webhook))
		r.down.Store(true)
		inQueue := func(queue string) string {
			conf := map[string]string{"spark.mesos.dispatcher.queue": queue}
			return c.Submit(c.WaitReady(), testcluster.Submission{Key: queue, Command: c.Journal.RunFor(queue, 0, 1), Conf: conf})
		}
		inQueue("finance")
		r.await(1)
		open := inQueue("default")
		time.Sleep(3 * time.Minute) // the pause is then two minutes long
		commitAsLeader(c, fsmpb.NumberSetQuota,
			&fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true}})
		refused := len(r.summary())
		r.down.Store(false)
		assert.Must(cl.SetWebhook(c.Ctx(), fsm.AnyQueue, r.webhook))
		time.Sleep(5 * time.Second)
		assert.Elements(t, "messages", r.summary()[refused:], []string{"driver_failed " + open})
	})
}
