package operator_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// diary has the texts of the commands, of the timers, and of the results of deliveries.
type diary struct {
	Texts  []string
	Timers raftstore.Timers[raftstore.Command]
	Mail   outbox.Outbox[string]
}

// diaryProgram panics halfway through a text that starts with "bad", once it is made to.
type diaryProgram struct {
	kinds        raftstore.Kinds[diary]
	write, later raftstore.Kind[diary, string, int]
	send         raftstore.Kind[diary, string, int]
	mail         outbox.ResultSender[diary, string, string]
	panics       atomic.Bool
}

func newDiaryProgram() *diaryProgram {
	p := new(diaryProgram)
	write := func(d *diary, text string) (int, error) {
		d.Texts = append(d.Texts, text)
		if p.panics.Load() && strings.HasPrefix(text, "bad") {
			panic("a bug")
		}
		return len(d.Texts), nil
	}
	p.write = raftstore.Register(&p.kinds, "write", write)
	p.later = raftstore.Register(&p.kinds, "later", func(d *diary, text string) (int, error) {
		d.Timers.Set("the timer", time.UnixMilli(1), p.write.Command(text))
		return 0, nil
	})
	p.send = raftstore.Register(&p.kinds, "send", func(d *diary, text string) (int, error) { d.Mail.Add("", text); return 0, nil })
	p.mail = outbox.RegisterWithResult(&p.kinds, "sent", func(d *diary) *outbox.Outbox[string] { return &d.Mail },
		func(d *diary, m outbox.Delivered[string, string]) int { return assert.Must(write(d, m.Result)) })
	return p
}

func (p *diaryProgram) start(t *testing.T) (*storetest.Cluster[*raftstore.Node[diary]], *operator.CLI) {
	return storetest.Replicate(t, p.kinds.Apply, storetest.Options{}),
		operator.NewCLI("diary cluster", raftstore.Config{}, p.kinds.Apply)
}

// crash leaves the nodes' files as a panic would have. A real one would end the test's process.
func (p *diaryProgram) crash(t *testing.T, c *storetest.Cluster[*raftstore.Node[diary]]) {
	c.Applied()
	for _, n := range c.Nodes {
		n.Crash()
		assert.NoError(t, outcome.Delete(n.Dir))
	}
	p.panics.Store(true)
}

func TestARescueLeavesOutOnlyWhatPanics(t *testing.T) {
	synctest.Test(t, rescue)
}

func rescue(t *testing.T) {
	p := newDiaryProgram()
	c, cli := p.start(t)
	node := c.Leader().Inside()
	echo := func(_ context.Context, m outbox.Message[string]) (string, error) { return m.Body, nil }
	go p.mail.Run(t.Context(), node, echo, outbox.Options{})
	assert.Must(p.write.DoAll(c.Ctx(), node, []string{"a", "bad in a batch", "b"}))
	assert.Must(p.write.DoWithKey(c.Ctx(), node, "key", "bad with a key"))
	assert.Must(p.later.Do(c.Ctx(), node, "bad timer"))
	assert.Must(p.send.Do(c.Ctx(), node, "bad result"))
	time.Sleep(time.Second)
	assert.Must(p.write.Do(c.Ctx(), node, "c"))
	p.crash(t, c)

	dir, backup := c.Nodes[0].Dir, filepath.Join(t.TempDir(), "backup")
	run(t, cli, 1, "-skip-panics", "backup", backup, "-data-dir", dir)
	run(t, cli, 2, "needs -data-dir", "backup", backup, "-skip-panics")
	assert.Equal(t, "the output of backup", run(t, cli, 0, "bad timer", "backup", backup, "-data-dir", dir, "-skip-panics"), "")
	assert.NotContains(t, run(t, cli, 0, `"c"`, "state", backup), `"bad result"`)
	run(t, cli, 2, "-peers is required", "recover", "-data-dir", dir, "-yes")
	run(t, cli, 2, "may panic again: sent\n", "recover", "-data-dir", dir, "-skip-panics")
	preview := run(t, cli, 2, "nothing has changed", "recover", "-data-dir", dir, "-skip-panics")
	assert.Contains(t, preview, "bad in a batch", `"key":"key"`, `"timer":"the timer"`, `"body":"bad result"`)
	assert.Equal(t, "the skipped commands", strings.Count(preview, "\n"), 4)
	for _, n := range c.Nodes {
		assert.Contains(t, run(t, cli, 0, "is then paused", "recover", "-data-dir", n.Dir, "-skip-panics", "-yes"), preview)
	}
	run(t, cli, 1, "If you have rescued the node already, start it", "recover", "-data-dir", dir, "-skip-panics", "-yes")

	p.panics.Store(false) // as in a later release, which must not replay the commands either
	for _, n := range c.Nodes {
		n.Start()
	}
	_, err := p.write.DoWithKey(c.Ctx(), c.Leader().Inside(), "key", "bad with a key")
	assert.ErrorContains(t, err, "an operator has left it out")
	time.Sleep(time.Minute)
	assert.NoError(t, c.Leader().Inside().Read(c.Ctx(), func(d *diary) {
		assert.Elements(t, "the texts", d.Texts, []string{"a", "b", "c"})
		assert.Equal(t, "the waiting messages", d.Mail.Len(), 0)
	}))
	assert.NoError(t, c.Leader().Store().EnableKind(c.Ctx(), "write"))
	time.Sleep(time.Second)
	wantTexts(t, c, "a", "b", "c", "bad timer")
	c.Same()
	assert.Equal(t, "the members", len(c.Leader().Store().Status().Members), 3)
}

func TestTheFixForAPanicTakesOneCommandAndLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, build := newDiaryProgram(), "buggy"
		c := storetest.Replicate(t, p.kinds.Apply, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Build = build }})
		assert.Must(p.write.DoAll(c.Ctx(), c.Leader().Inside(), []string{"a", "bad"}))
		p.crash(t, c)

		p.panics.Store(false)
		build = "fixed"
		for _, n := range c.Nodes {
			n.Start()
		}
		time.Sleep(time.Minute)
		assert.Contains(t, assert.Must(c.Nodes[2].Store().AcceptNewLogic(c.Ctx())), "the commands in log entries")
		for _, n := range c.Nodes {
			assert.NoError(t, n.Inside().Read(c.Ctx(), func(d *diary) { assert.Elements(t, "the texts", d.Texts, []string{"a", "bad"}) }))
		}
	})
}

func TestARescueReadsDataFormat1(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		cfg := raftstore.Config{
			NodeID: "n1", DataDir: t.TempDir(), Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
			Transport: &raftstore.MemNetwork{}, Logger: slog.New(slog.DiscardHandler),
		}
		old := assert.Must(clustertest.OpenFormat1(t.Context(), cfg, p.kinds.Apply))
		for _, command := range []raftstore.Command{p.write.Command("a"), p.write.Command("bad command"), p.later.Command("bad timer")} {
			assert.Must(old.Do(t.Context(), command))
		}
		assert.Must(old.DoWithKey(t.Context(), "key", p.write.Command("bad with a key")))
		assert.Must(old.Do(t.Context(), p.write.Command("b")))
		old.Crash()

		p.panics.Store(true)
		cli := operator.NewCLI("diary cluster", raftstore.Config{}, p.kinds.Apply)
		skipped := run(t, cli, 0, "is then paused", "recover", "-data-dir", cfg.DataDir, "-skip-panics", "-yes")
		assert.Contains(t, skipped, "bad command", `"key":"key"`, `"timer":"the timer"`)

		p.panics.Store(false)
		node := assert.Must(raftstore.Replicate(t.Context(), cfg, p.kinds.Apply))
		defer node.Crash()
		_, err := p.write.DoWithKey(t.Context(), node, "key", "bad with a key")
		assert.ErrorContains(t, err, "an operator has left it out")
		time.Sleep(time.Minute)
		assert.NoError(t, node.Read(t.Context(), func(d *diary) { assert.Elements(t, "the texts", d.Texts, []string{"a", "b"}) }))
	})
}

func TestARescueLeavesOutNoCommandThatWasAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, cli := p.start(t)
		leader := c.Leader()
		assert.Must(p.write.Do(c.Ctx(), leader.Inside(), "bad only in the next release"))
		leader.Crash()
		c.Applied() // The other nodes run the same code, and would panic if they had yet to apply the command.
		p.panics.Store(true)
		out := run(t, cli, 1, "was executed, but now is not", "recover", "-data-dir", leader.Dir, "-skip-panics", "-yes")
		assert.Equal(t, "the output", out, "")
		p.panics.Store(false)
		leader.Start()
		c.Same()
	})
}

func TestEachRescueShutsOutTheNodesThatStillHaveTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, cli := p.start(t)
		ids := map[string]bool{}
		for range 2 {
			assert.Must(p.write.Do(c.Ctx(), c.Leader().Inside(), "bad"))
			p.crash(t, c)
			ids[assert.Must(raftstore.Inspect(c.Nodes[0].Dir, "")).Cluster] = true
			for _, n := range c.Nodes {
				run(t, cli, 0, "", "recover", "-data-dir", n.Dir, "-skip-panics", "-yes")
			}
			p.panics.Store(false)
			for _, n := range c.Nodes {
				ids[assert.Must(raftstore.Inspect(n.Dir, "")).Cluster] = true
				n.Start()
			}
			assert.NoError(t, c.Leader().Store().EnableKind(c.Ctx(), "write"))
		}
		assert.Equal(t, "the ids of the cluster", len(ids), 3)
	})
}

func TestARescueGivesANonVoterNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, cli := p.start(t)
		leader, nonVoter := c.Leader(), c.Add()
		assert.NoError(t, leader.Store().Join(c.Ctx(), raftstore.Peer{ID: nonVoter.ID, Addr: nonVoter.Addr}, false))
		assert.Must(p.write.Do(c.Ctx(), leader.Inside(), "bad"))
		p.crash(t, c)
		out := run(t, cli, 0, "the members are now", "recover", "-data-dir", leader.Dir, "-skip-panics", "-yes")
		assert.Contains(t, out, "n1=", "n2=", "n3=")
		assert.NotContains(t, out, nonVoter.ID+"=")
	})
}

func TestAVoterWithNothingToLeaveOutCopiesTheRescuedState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, cli := p.start(t)
		assert.Must(p.write.DoAll(c.Ctx(), c.Leader().Inside(), []string{"a", "bad"}))
		p.crash(t, c)
		for _, n := range c.Nodes[:2] {
			run(t, cli, 0, "", "recover", "-data-dir", n.Dir, "-skip-panics", "-yes")
			n.Start()
		}
		c.Leader()
		p.panics.Store(false) // as in the fixed release, which would execute the command
		late := c.Nodes[2]
		run(t, cli, 1, "start it empty", "recover", "-data-dir", late.Dir, "-skip-panics", "-yes")
		run(t, cli, 1, "nothing was changed", "recover", "-data-dir", late.Dir, "-skip-panics", "-peers", late.ID+"=127.0.0.1:1", "-yes")
		assert.NoError(t, os.RemoveAll(late.Dir))
		late.Start()
		assert.NoError(t, late.Inside().Read(c.Ctx(), func(d *diary) { assert.Elements(t, "the texts", d.Texts, []string{"a"}) }))
	})
}

func TestARescueGivesUpOnTooManyPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, cli := p.start(t)
		assert.Must(p.write.DoAll(c.Ctx(), c.Leader().Inside(), strings.Fields(strings.Repeat("bad ", 101))))
		p.crash(t, c)
		run(t, cli, 1, "more than 100 commands", "recover", "-data-dir", c.Nodes[0].Dir, "-skip-panics", "-yes")
	})
}

func TestTheStateOfABackupIsPrinted(t *testing.T) {
	s := newService(t, storetest.Options{})
	backup, cli := filepath.Join(t.TempDir(), "backup"), operator.NewCLI("sum cluster", raftstore.Config{}, add)
	s.add(20)
	s.online(0, "", "backup", backup)
	s.online(2, "timers and deliveries that have run since the state was saved would run again", "restore", backup)
	assert.Equal(t, "the state", run(t, cli, 0, "", "state", backup), "21\n")

	whole := string(assert.Must(os.ReadFile(backup)))
	assert.Equal(t, "the output", run(t, cli, 1, "truncated", "state", writeFile(t, whole[:len(whole)-1])), "")
	run(t, cli, 1, "no such file", "state", backup+".missing")
	run(t, cli, 2, "-data-dir is required", "state")
	run(t, cli, 2, "cannot be used with a backup", "state", backup, "-data-dir", s.Nodes[0].Dir)
	run(t, cli, 2, "cannot be used with a backup", "state", backup, "-before", "3")
	run(t, operator.NewCLI("diary cluster", raftstore.Config{}, newDiaryProgram().kinds.Apply), 1, backup, "state", backup)
}

func TestThePurgeCommandAsksFirstAndListsWhatItKeeps(t *testing.T) {
	s := newService(t, storetest.Options{})
	repaired := s.Others(s.Leader())[0]
	repaired.Crash()
	s.online(1, "nothing was purged", "purge", "-yes")
	assert.NoError(t, raftstore.Repair(repaired.Dir, repaired.ID))
	repaired.Start()
	s.online(0, "", "status", "-wait", "1m")
	s.online(2, "add --yes", "purge")
	kept := filepath.Join(repaired.Dir, "set-aside-1")
	assert.Contains(t, s.online(0, "Config.KeyRetention", "purge", "-yes"), "n1: purged", "n2: purged", repaired.ID+": not deleted: "+kept)
	assert.Must(os.Stat(kept))
}
