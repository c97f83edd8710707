package operator_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type diaryCluster = storetest.Cluster[*raftstore.Node[diary]]

func wantTexts(t *testing.T, c *diaryCluster, want ...string) {
	t.Helper()
	assert.NoError(t, c.Leader().Inside().Read(c.Ctx(), func(d *diary) { assert.Elements(t, "the texts", d.Texts, want) }))
}

func TestAnOperatorSwitchesAKindOffAndOn(t *testing.T) {
	t.Parallel()
	p, metrics := newDiaryProgram(), prometheus.NewRegistry()
	c := storetest.Replicate(t, p.kinds.Apply, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Registerer = metrics }})
	cfg := operator.HandlerConfig{TokenFile: writeFile(t, "ann:"+token), Logger: slog.New(slog.DiscardHandler), Metrics: metrics}
	handler := assert.Must(operator.NewHandler(c.Leader().Store(), cfg))
	server := httptest.NewServer(handler)
	defer server.Close()
	cli := operator.NewCLI("diary cluster", raftstore.Config{}, p.kinds.Apply)
	online := func(code int, want string, args ...string) string {
		t.Helper()
		return run(t, cli, code, want, append(args, "-server", server.URL, "-token-file", cfg.TokenFile)...)
	}
	for _, verb := range []string{"disable", "enable"} {
		online(2, "usage", verb)
		online(2, "usage", verb, "write", "send")
		online(1, `no kind "wirte"; the kinds are later, send, sent, write`, verb, "wirte")
	}
	online(1, "pause the cluster instead", "disable", "sent")
	online(0, "no kind is off", "enable", "write")

	online(0, "wait: write\n", "disable", "write")
	online(0, "wait: write\n", "disable", "write")
	online(0, "wait: send, write\n", "disable", "send")
	online(0, "warning: these kinds are off", "status")
	online(0, `"disabledKinds"`, "status", "-json")
	scrape, scraped := httptest.NewRequest(http.MethodGet, "/metrics", nil), httptest.NewRecorder()
	scrape.Header.Set("Authorization", "Bearer "+token)
	handler.ServeHTTP(scraped, scrape)
	assert.Contains(t, scraped.Body.String(), `raftstore_disabled_kinds{node="n1"} 2`)
	_, err := p.write.Do(c.Ctx(), c.Leader().Inside(), "a")
	response := httptest.NewRecorder()
	operator.Respond(response, nil, err)
	assert.Equal(t, "the status of a refusal", response.Code, http.StatusServiceUnavailable)
	assert.Contains(t, response.Body.String(), `"outcome":"not executed"`, "switched this kind of command off")

	online(0, "wait: send\n", "enable", "write")
	online(0, "no kind is off", "enable", "send", "-mixed-builds")
	assert.NotContains(t, online(0, "", "status", "-json"), "disabledKinds")
}

func TestAProgramWithoutKindsHasNothingToSwitch(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	s.online(1, "has no kinds", "disable", "command")
	s.online(1, "has no kinds", "enable", "command")
}

func TestARefusalUsesUpNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, _ := p.start(t)
		follower := c.Others(c.Leader())[0]
		node := follower.Inside()
		assert.Must(p.write.DoWithKey(c.Ctx(), node, "before", "a"))
		assert.NoError(t, follower.Store().DisableKind(c.Ctx(), "write"))

		assert.Equal(t, "the result of an earlier key", assert.Must(p.write.DoWithKey(c.Ctx(), node, "before", "a")), 1)
		_, err := p.write.DoWithKey(c.Ctx(), node, "meanwhile", "b")
		assert.ErrorIs(t, "a new key", err, raftstore.ErrKindDisabled)
		assert.Equal(t, "whether its outcome is unknown", errors.Is(err, raftstore.ErrOutcomeUnknown), false)
		outcomes, _ := node.DoAll(c.Ctx(), []raftstore.Command{p.write.Command("c"), p.send.Command("d")})
		assert.ErrorIs(t, "a command without a key", outcomes[0].Err, raftstore.ErrKindDisabled)
		assert.ErrorIs(t, "the next command, of another kind", outcomes[1].Err, nil)

		assert.NoError(t, follower.Store().EnableKind(c.Ctx(), "write"))
		assert.Must(p.write.DoWithKey(c.Ctx(), node, "meanwhile", "b"))
		wantTexts(t, c, "a", "b")
		c.Same()
	})
}

func TestTheTimersOfAKindWaitWhileItIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		note := raftstore.Register(&p.kinds, "note", func(d *diary, text string) (int, error) { d.Texts = append(d.Texts, text); return 0, nil })
		type planning struct{ raftstore.Timed }
		plan := raftstore.Register(&p.kinds, "plan", func(d *diary, at planning) (int, error) {
			for i, name := range []string{"z", "canceled", "y", "x"} {
				d.Timers.Set(name, at.Now.Add(time.Duration(1+i)*time.Second), p.write.Command(name))
			}
			d.Timers.Set("other", at.Now.Add(5*time.Second), note.Command("other"))
			return 0, nil
		})
		cancel := raftstore.Register(&p.kinds, "cancel", func(d *diary, name string) (bool, error) { return d.Timers.Cancel(name), nil })
		c, _ := p.start(t)
		leader := c.Leader()
		assert.NoError(t, leader.Store().DisableKind(c.Ctx(), "write"))
		assert.Must(plan.Do(c.Ctx(), leader.Inside(), planning{}))
		time.Sleep(6 * time.Second)
		before := leader.Store().Status().LastIndex
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the entries while only those timers wait", leader.Store().Status().LastIndex-before, 0)
		assert.Must(leader.Store().PlanResume(c.Ctx()))
		assert.Equal(t, "whether a waiting timer is canceled", assert.Must(cancel.Do(c.Ctx(), leader.Inside(), "canceled")), true)

		leader.Stop() // it loads a snapshot, and the next one replays its log
		leader.Start()
		other := c.Others(leader)[0]
		other.Crash()
		other.Start()
		wantTexts(t, c, "other")
		c.Same()

		assert.NoError(t, leader.Store().EnableKind(c.Ctx(), "write"))
		time.Sleep(time.Second)
		wantTexts(t, c, "other", "z", "y", "x")
		c.Same()
	})
}

func TestARestoreSwitchesNoKindOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, _ := p.start(t)
		store := c.Leader().Store()
		var backup bytes.Buffer
		assert.NoError(t, store.DisableKind(c.Ctx(), "send"))
		assert.NoError(t, store.SaveSnapshot(c.Ctx(), &backup))
		assert.NoError(t, store.EnableKind(c.Ctx(), "send"))
		assert.NoError(t, store.DisableKind(c.Ctx(), "write"))
		assert.NoError(t, store.RestoreSnapshot(c.Ctx(), &backup))
		c.Applied()
		for _, n := range c.Nodes {
			assert.Elements(t, "the kinds that are off", n.Store().Status().DisabledKinds, []string{"send", "write"})
		}
	})
}

func TestAKindThatTheReleaseLacksCanBeEnabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		earlier := newDiaryProgram()
		raftstore.Register(&earlier.kinds, "gone", func(*diary, int) (int, error) { return 0, nil })
		source, _ := earlier.start(t)
		var backup bytes.Buffer
		assert.NoError(t, source.Leader().Store().DisableKind(source.Ctx(), "gone"))
		assert.NoError(t, source.Leader().Store().SaveSnapshot(source.Ctx(), &backup))

		c, _ := newDiaryProgram().start(t)
		store := c.Leader().Store()
		assert.NoError(t, store.RestoreSnapshot(c.Ctx(), &backup))
		assert.Elements(t, "the kinds that are off", store.Status().DisabledKinds, []string{"gone"})
		assert.NoError(t, store.EnableKind(c.Ctx(), "gone"))
		assert.Equal(t, "their number afterward", len(store.Status().DisabledKinds), 0)
	})
}

func TestNoKindIsSwitchedOffWhileAMemberMayRunTheLastRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newDiaryProgram().start(t)
		var backup bytes.Buffer
		assert.NoError(t, c.Leader().Store().DisableKind(c.Ctx(), "write"))
		assert.NoError(t, c.Leader().Store().SaveSnapshot(c.Ctx(), &backup))
		assert.NoError(t, c.Leader().Store().EnableKind(c.Ctx(), "write"))
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, n := range c.Nodes[:2] { // they never hear from the third
			n.Start()
		}
		store := c.Leader().Store()
		assert.ErrorIs(t, "disable", store.DisableKind(c.Ctx(), "write"), raftstore.ErrPeerTooOld)
		assert.ErrorIs(t, "restore", store.RestoreAllowingUnpaused(c.Ctx(), &backup), raftstore.ErrPeerTooOld)
		assert.Equal(t, "the kinds that are off", len(store.Status().DisabledKinds), 0)
	})
}

func TestAfterARescueTheNextSuchRequestStopsNoNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		c, cli := p.start(t)
		assert.Must(p.write.DoAll(c.Ctx(), c.Leader().Inside(), []string{"bad", "a"}))
		p.crash(t, c)
		const note = "note: afterward, these kinds are off until 'cluster enable', so their requests are refused and their timers wait: write\n"
		backup := filepath.Join(t.TempDir(), "backup")
		run(t, cli, 0, note, "backup", backup, "-data-dir", c.Nodes[0].Dir, "-skip-panics")
		run(t, cli, 2, note, "recover", "-data-dir", c.Nodes[0].Dir, "-skip-panics")
		for _, n := range c.Nodes {
			run(t, cli, 0, note, "recover", "-data-dir", n.Dir, "-skip-panics", "-yes")
		}
		for _, n := range c.Nodes { // the program still panics
			n.Start()
		}
		_, err := p.write.DoWithKey(c.Ctx(), c.Leader().Inside(), "key", "bad again")
		assert.ErrorIs(t, "the next request", err, raftstore.ErrKindDisabled)
		assert.Must(p.later.Do(c.Ctx(), c.Leader().Inside(), "bad timer"))
		time.Sleep(time.Second)
		wantTexts(t, c, "a")
		c.Same()

		p.panics.Store(false)
		store := c.Leader().Store()
		assert.NoError(t, store.EnableKind(c.Ctx(), "write"))
		assert.Must(p.write.DoWithKey(c.Ctx(), c.Leader().Inside(), "key", "bad again"))
		wantTexts(t, c, "a", "bad timer", "bad again")

		assert.NoError(t, store.RestoreSnapshot(c.Ctx(), bytes.NewReader(assert.Must(os.ReadFile(backup)))))
		assert.Elements(t, "the kinds that are off in the backup", store.Status().DisabledKinds, []string{"write"})
	})
}

func TestARescueKeepsAllTimersOfTheKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newDiaryProgram()
		var want []string
		for i := range 150 { // more than a rescue would skip
			want = append(want, fmt.Sprint("bad ", 100+i))
		}
		many := raftstore.Register(&p.kinds, "many", func(d *diary, _ int) (int, error) {
			for _, text := range want {
				d.Timers.Set(text, time.UnixMilli(1), p.write.Command(text))
			}
			return 0, nil
		})
		c, cli := p.start(t)
		assert.Must(many.Do(c.Ctx(), c.Leader().Inside(), 0))
		time.Sleep(time.Second)
		p.crash(t, c)
		for _, n := range c.Nodes {
			run(t, cli, 0, "are off until", "recover", "-data-dir", n.Dir, "-skip-panics", "-yes")
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		wantTexts(t, c)
		p.panics.Store(false)
		assert.NoError(t, c.Leader().Store().EnableKind(c.Ctx(), "write"))
		time.Sleep(time.Second)
		wantTexts(t, c, want...)
		c.Same()
	})
}

func TestNoKindIsEnabledDuringARolloutByMistake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, build := newDiaryProgram(), "buggy"
		c := storetest.Replicate(t, p.kinds.Apply, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Build = build }})
		cfg := operator.HandlerConfig{TokenFile: writeFile(t, "ann:"+token), Logger: slog.New(slog.DiscardHandler)}
		enable := func(body string) string {
			assert.NoError(t, c.Nodes[0].Store().DisableKind(c.Ctx(), "write"))
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/cluster/enable", strings.NewReader(body))
			r.Header.Set("Authorization", "Bearer "+token)
			assert.Must(operator.NewHandler(c.Nodes[0].Store(), cfg)).ServeHTTP(w, r)
			return fmt.Sprint(c.Nodes[0].Store().Status().DisabledKinds, w.Body)
		}
		c.Leader()
		build = "fixed"
		for i, n := range c.Nodes {
			if i > 0 {
				assert.Contains(t, enable(`{"id": "write"}`), "[write] {", "finish the rollout first")
				assert.Contains(t, enable(`{"id": "write", "mixedBuilds": true}`), "[] {")
			}
			n.Stop()
			n.Start()
			time.Sleep(10 * time.Second)
		}
		assert.Contains(t, enable(`{"id": "write"}`), "[] {")
	})
}
