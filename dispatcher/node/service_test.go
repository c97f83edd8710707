package node_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// testbed is a cluster of three nodes with its Mesos.
type testbed struct {
	*storetest.Cluster[*node.Node]
	mesos    *mesostest.Mesos
	follower dispatcher.Service // of a node that followed at the start
}

// operatorToken is the token of the user ann.
const operatorToken = "0123456789abcdef0123456789abcdef"

func inVirtualTime(t *testing.T, properties map[string]string, test func(*testing.T, testbed)) {
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		cfg := node.Config{Properties: map[string]string{"spark.mesos.dispatcher.taskUser": "jobs"}}
		maps.Copy(cfg.Properties, properties)
		cfg.Auth.TokenFile = filepath.Join(t.TempDir(), "tokens")
		assert.NoError(t, os.WriteFile(cfg.Auth.TokenFile, []byte("ann:"+operatorToken+"\n"), 0o600))
		c := nodetest.Start(t, m, cfg, storetest.Options{})
		test(t, testbed{Cluster: c, mesos: m, follower: c.Others(c.Leader())[0].Inside().Dispatcher()})
	})
}

func (c testbed) client(t *testing.T) *client.Client {
	cl := assert.Must(client.New(client.Config{Servers: nodetest.URLs(c.Cluster), Token: operatorToken, Dialer: c.mesos.Network()}))
	t.Cleanup(cl.Close)
	return cl
}

func (c testbed) submit(t *testing.T, s dispatcher.Submission) string {
	t.Helper()
	receipt, err := c.follower.Submit(c.Ctx(), s)
	assert.NoError(t, err)
	return receipt.DriverID
}

func (c testbed) awaitState(id string, want fsm.DriverState) {
	c.Until("the driver to be "+string(want), func() bool { return assert.Must(c.follower.Driver(c.Ctx(), id)).State == want })
}

func (c testbed) countDrivers(t *testing.T) int {
	return len(assert.Must(c.client(t).List(c.Ctx(), client.ListOptions{})).Drivers)
}

func submission(user, key string) dispatcher.Submission {
	return dispatcher.Submission{
		AppResource: "https://repo.example/app.jar", MainClass: "org.example.App",
		Properties: map[string]string{"spark.app.name": "app"}, User: user, Key: key,
	}
}

func assertRefused(t *testing.T, err error, want fsm.Code) {
	t.Helper()
	if refused, ok := errors.AsType[*fsm.RefusedError](err); !ok || refused.Code != want {
		t.Errorf("the error is %v, want a refusal with the code %v", err, want)
	}
}

func TestAFollowerSubmitsAndKillsADriver(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		s := submission("alice", "job")
		s.Properties["spark.mesos.nonsense"] = "1"
		receipt := assert.Must(c.follower.Submit(c.Ctx(), s))
		assert.Contains(t, strings.Join(receipt.Warnings, "\n"), "spark.mesos.nonsense")
		for _, n := range c.Nodes {
			d := assert.Must(n.Inside().Dispatcher().Driver(c.Ctx(), receipt.DriverID))
			assert.Equal(t, "the owner on "+n.ID, d.User, "alice")
		}
		c.awaitState(receipt.DriverID, fsm.DriverRunning)

		assert.NoError(t, c.follower.Kill(c.Ctx(), receipt.DriverID))
		c.awaitState(receipt.DriverID, fsm.DriverKilled)
		assert.Equal(t, "the killed tasks", len(c.mesos.Tasks(mesos.TASK_KILLED)), 1)
		assertRefused(t, c.follower.Kill(c.Ctx(), receipt.DriverID), fsm.CodeTerminated)
	})
}

func TestTheCallerMayChangeASubmissionAfterward(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		s := submission("", "job")
		s.Args, s.Environment = []string{"original"}, map[string]string{"A": "original"}
		s.Properties["spark.a"] = "original"
		id := c.submit(t, s)
		assert.Equal(t, "the number of the caller's properties", len(s.Properties), 2)
		s.Args[0] = "changed"
		s.Environment["A"] = "changed"
		s.Properties["spark.a"] = "changed"
		assert.Equal(t, "the original values", strings.Count(string(assert.Must(c.follower.Driver(c.Ctx(), id)).Spec), "original"), 3)
	})
}

func TestAKeyGivesOneDriverAcrossACrashOfTheLeader(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		old, s := c.Leader(), submission("alice", "nightly")
		first := assert.Must(old.Inside().Dispatcher().Submit(c.Ctx(), s))
		old.Crash()
		assert.Equal(t, "the driver of the retry", c.submit(t, s), first.DriverID)
		c.awaitState(first.DriverID, fsm.DriverRunning)
		assert.Equal(t, "the drivers", c.countDrivers(t), 1)
		assert.Equal(t, "the tasks", len(c.mesos.Tasks()), 1)
	})
}

func TestAKeyMakesTheRetryOfAnUnknownOutcomeSafe(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		old, s := c.Leader(), submission("alice", "nightly")
		c.Network.Isolate(old.Addr)
		_, err := old.Inside().Dispatcher().Submit(c.Ctx(), s)
		assert.ErrorIs(t, "a submission to an isolated leader", err, raftstore.ErrOutcomeUnknown)
		old.Crash()
		c.awaitState(c.submit(t, s), fsm.DriverRunning)
		assert.Equal(t, "the tasks", len(c.mesos.Tasks()), 1)
	})
}

func TestAKillThatIsNotCommittedInTimeHasAnUnknownOutcome(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		id, leader := c.submit(t, submission("", "job")), c.Leader()
		c.awaitState(id, fsm.DriverRunning)
		for _, n := range c.Others(leader) {
			n.Disk.Hang() // reads still work, so Kill finds the driver
			defer n.Disk.Heal()
		}
		assert.ErrorIs(t, "Kill", leader.Inside().Dispatcher().Kill(c.Ctx(), id), raftstore.ErrOutcomeUnknown)
	})
}

func TestAKeyBelongsToOneUserAndOneSubmission(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		for _, user := range []string{"", "alice", "bob"} {
			id := c.submit(t, submission(user, "nightly"))
			assert.Equal(t, "the owner", assert.Must(c.follower.Driver(c.Ctx(), id)).User, user)
			assert.Equal(t, "the driver of the retry", c.submit(t, submission(user, "nightly")), id)
		}
		other := submission("alice", "nightly")
		other.Args = []string{"other"}
		_, err := c.follower.Submit(c.Ctx(), other)
		assertRefused(t, err, fsm.CodeRequestMismatch)
		assert.Equal(t, "the drivers", c.countDrivers(t), 3)
	})
}

func TestInvalidSubmissionsAreRefused(t *testing.T) {
	type sub = dispatcher.Submission
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		c.submit(t, submission("alice", "nightly"))
		for name, wrong := range map[string]struct {
			change func(*sub)
			want   string
		}{
			"no properties":       {func(s *sub) { s.Properties = nil }, "spark.app.name"},
			"no resource":         {func(s *sub) { s.AppResource = "" }, "appResource"},
			"a wrong amount":      {func(s *sub) { s.Properties["spark.driver.memory"] = "much" }, "spark.driver.memory"},
			"an undeclared queue": {func(s *sub) { s.Properties["spark.mesos.dispatcher.queue"] = "nowhere" }, "not declared"},
			"a large argument":    {func(s *sub) { s.Args = []string{strings.Repeat("x", 1<<20)} }, "at most"},
			"many arguments of a command": {func(s *sub) {
				s.Properties["spark.mesos.dispatcher.command"] = "true"
				s.Args = make([]string, 300_000)
			}, "arguments"},
			"an image that is not listed": {func(s *sub) { s.Properties["spark.mesos.executor.docker.image"] = "other" }, "image"},
			"a NUL":                       {func(s *sub) { s.Args = []string{"\x00"} }, "NUL"},
			"a wrong variable":            {func(s *sub) { s.Environment = map[string]string{"A=B": ""} }, "environment variable"},
			"a secret that is no UTF-8":   {func(s *sub) { s.Properties["spark.db.password"] = "hunter2\xff" }, "UTF-8"},
			"no key":                      {func(s *sub) { s.Key = "" }, "no Key"},
			"a long key":                  {func(s *sub) { s.Key = strings.Repeat("k", 256) }, "255"},
			"a key with a user in it":     {func(s *sub) { s.Key = "alice\x00nightly" }, "printable"},
			"a long user":                 {func(s *sub) { s.User = strings.Repeat("u", 256) }, "255"},
			"a user that is no UTF-8":     {func(s *sub) { s.User = "\xff" }, "UTF-8"},
			"a user with a NUL":           {func(s *sub) { s.User = "alice\x00" }, "control characters"},
			"a user with two lines":       {func(s *sub) { s.User = "alice\nbob" }, "control characters"},
		} {
			s := submission("", "job")
			wrong.change(&s)
			_, err := c.follower.Submit(c.Ctx(), s)
			if !errors.Is(err, dispatcher.ErrInvalid) || !strings.Contains(err.Error(), wrong.want) {
				t.Errorf("with %s, the error is %.300v, want ErrInvalid with %q", name, err, wrong.want)
			}
			assert.NotContains(t, err, "hunter2")
		}
		assert.Equal(t, "the drivers", c.countDrivers(t), 1)
	})
}

func TestOnlyMembersSubmitToAPrivateQueue(t *testing.T) {
	inVirtualTime(t, map[string]string{"spark.mesos.dispatcher.queue.team": "1"}, func(t *testing.T, c testbed) {
		assert.Must(c.client(t).SetQuota(c.Ctx(), api.QuotaChange{Queue: "team", AllowedUsers: &[]string{"alice"}, Private: new(true)}))
		s := submission("", "job")
		s.Properties["spark.mesos.dispatcher.queue"] = "team"
		for _, s.User = range []string{"", "bob"} {
			_, err := c.follower.Submit(c.Ctx(), s)
			assertRefused(t, err, fsm.CodeForbidden)
		}
		s.User = "alice"
		assert.Equal(t, "the queue", assert.Must(c.follower.Driver(c.Ctx(), c.submit(t, s))).Queue, "team")
	})
}

func TestOnlyItsOwnerUsesAnUploadedFile(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		jar := filepath.Join(t.TempDir(), "app.jar")
		assert.NoError(t, os.WriteFile(jar, []byte("classes"), 0o600))
		s := submission("bob", "job")
		s.AppResource = assert.Must(c.client(t).Upload(c.Ctx(), api.CreateRequest{AppResource: jar}, client.UploadOptions{})).AppResource
		_, err := c.follower.Submit(c.Ctx(), s)
		assertRefused(t, err, fsm.CodeConflict)
		s.User = "ann"
		c.submit(t, s)
	})
}

func TestUnknownDriversAreNotFound(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		for _, id := range []string{"", "driver-20000101000000-0001", "\xff", strings.Repeat("x", 16<<20)} {
			_, err := c.follower.Driver(c.Ctx(), id)
			assert.ErrorIs(t, "Driver", err, dispatcher.ErrNotFound)
			assert.ErrorIs(t, "Kill", c.follower.Kill(c.Ctx(), id), dispatcher.ErrNotFound)
		}
	})
}

func TestTheOutcomeOfADriverOutlastsItsRecord(t *testing.T) {
	inVirtualTime(t, map[string]string{"spark.mesos.retainedDrivers": "1"}, func(t *testing.T, c testbed) {
		var ids []string
		for _, key := range []string{"first", "second"} {
			id := c.submit(t, submission("", key))
			c.awaitState(id, fsm.DriverRunning)
			c.mesos.EndTask(c.mesos.Tasks(mesos.TASK_RUNNING)[0], 0)
			c.awaitState(id, fsm.DriverFinished)
			ids = append(ids, id)
		}
		d, err := c.follower.Driver(c.Ctx(), ids[0])
		assert.NoError(t, err)
		assert.Equal(t, "IsOutcome", d.IsOutcome, true)
		assert.Equal(t, "the state", d.State, fsm.DriverFinished)
		assertRefused(t, c.follower.Kill(c.Ctx(), ids[0]), fsm.CodeTerminated)
	})
}

func TestCallsFailWithoutAMajorityAndAfterClose(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, c testbed) {
		id, last := c.submit(t, submission("", "job")), c.Others(c.Leader())[0]
		service := last.Inside().Dispatcher()
		assertAllFail := func(want error) {
			t.Helper()
			ctx := context.WithoutCancel(c.Ctx()) // the calls must give up by themselves
			_, err := service.Submit(ctx, submission("", "job"))
			assert.ErrorIs(t, "Submit", err, want)
			assert.ErrorIs(t, "Kill", service.Kill(ctx, id), want)
			_, err = service.Driver(ctx, id)
			assert.ErrorIs(t, "Driver", err, want)
		}
		for _, n := range c.Others(last) {
			n.Crash()
		}
		assertAllFail(raftstore.ErrNoLeader)
		last.Stop()
		assertAllFail(raftstore.ErrClosed)
	})
}
