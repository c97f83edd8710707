package e2e_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/wire"
)

// session is an application in client mode that lives as long as a campaign. Like Spark's
// driver, it follows its events, and knows its executors only from them.
type session struct {
	c      *campaign
	client *client.Client // with its secret
	id     string
	block  string // a shuffle file

	live     map[string]bool      // executors
	launches map[string]time.Time // of every executor that it has heard of
	ended    chan error           // of the events
}

const executors = 2

// skippedByARestore is the least gap in the numbers of events when a cluster goes back in time.
const skippedByARestore = 1 << 19

func (c *campaign) startSession(t *testing.T) {
	t.Helper()
	cl := c.cluster.client(t)
	s := &session{c: c, id: "session", live: make(map[string]bool), launches: make(map[string]time.Time), ended: make(chan error, 1)}
	c.session = s
	port := c.startShuffleService(t)
	app, closeDriver, err := application(s.id)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(closeDriver)
	app.SparkHome = c.spark
	app.Properties["spark.executor.instances"] = fmt.Sprint(executors)
	app.Properties["spark.shuffle.service.enabled"] = "true"
	app.Properties["spark.shuffle.service.port"] = port
	st, _, err := cl.RegisterApp(t.Context(), app, client.NewKey(), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	s.client = cl.ForApp(st)
	ctx, stop := context.WithCancel(context.Background())
	go func() { s.ended <- c.acrossMoves(ctx, s.follow) }()
	all := make(chan error)
	go func() { all <- c.acrossMoves(ctx, c.followAll) }()
	t.Cleanup(func() {
		stop()
		<-s.ended
		if err := <-all; ctx.Err() == nil || !errors.Is(err, context.Canceled) {
			t.Error("the events of the cluster ended:", err)
		}
	})
	s.shuffle(t, net.JoinHostPort(c.net.Gateway(), port), st.ApplicationID)
	s.check(t)
}

// acrossMoves follows events, and begins again if they end because a new cluster doesn't have the state yet.
func (c *campaign) acrossMoves(ctx context.Context, follow func(context.Context) error) error {
	for ; ; pause(ctx, 100*time.Millisecond) {
		before := c.moves.Load()
		err := follow(ctx)
		if ctx.Err() != nil || before%2 == 0 && c.moves.Load() == before {
			return err
		}
	}
}

// replaceAnExecutor makes the session use another executor id, if the cluster is available.
func (s *session) replaceAnExecutor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s.c.mu.Lock()
	ids := slices.Sorted(maps.Keys(s.live))
	s.c.mu.Unlock()
	if len(ids) > 0 {
		s.c.note("executor %s is killed: %v", ids[0], s.client.KillExecutors(ctx, s.id, ids[0]))
	}
}

// client returns the project's client, as in users' programs.
func (c *cluster) client(t *testing.T) *client.Client {
	t.Helper()
	cfg := client.Config{RetryFor: waitTimeout}
	for i := range c.nodes() {
		cfg.Servers = append(cfg.Servers, c.rest(i))
	}
	if c.ca != "" {
		pem, err := os.ReadFile(c.ca)
		if err != nil {
			t.Fatal(err)
		}
		cfg.TLS, cfg.Token = trusting(pem), c.user(t).token
	}
	cl, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func (c *campaign) startShuffleService(t *testing.T) (port string) {
	t.Helper()
	ready := filepath.Join(c.cluster.dir, "shuffle.json")
	cmd := fixture.Command(context.Background(), binary(t), "shuffle-service", "--host", c.net.Gateway(), "--port", "0", "--webui-port", "-1",
		"--data-dir", filepath.Join(c.cluster.dir, "shuffle"), "--allow-unauthenticated", "--ready-file", ready)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	var info struct{ Addr string }
	eventually(t, "the shuffle service", func() string {
		raw, err := os.ReadFile(ready)
		return text(errors.Join(err, json.Unmarshal(raw, &info)))
	})
	_, port, err := net.SplitHostPort(info.Addr)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// shuffle writes a file of an executor, and tells the shuffle service, as executors do.
func (s *session) shuffle(t *testing.T, addr, app string) {
	t.Helper()
	dir := filepath.Join(s.c.cluster.dir, "blockmgr-1")
	s.block = filepath.Join(dir, "0c", "shuffle_0_0_0.data")
	if err := errors.Join(os.MkdirAll(filepath.Dir(s.block), 0o755), os.WriteFile(s.block, []byte("data"), 0o644)); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	message := wire.RegisterExecutor{AppID: app, ExecID: "0", LocalDirs: []string{dir}, SubDirs: 64, ShuffleManager: "sort"}
	if _, err = conn.Write(wire.AppendFrame(nil, wire.Frame{Type: wire.RPCRequest, RequestID: 1, Body: wire.AppendMessage(nil, message)})); err != nil {
		t.Fatal(err)
	}
	if answer, err := wire.NewReader(bufio.NewReader(conn), 1<<20, nil).Next(); err != nil || answer.Type != wire.RPCResponse {
		t.Fatalf("the shuffle service answered RegisterExecutor with %+v, %v; want an RPC response", answer, err)
	}
}

// follow keeps track of the executors until the application or ctx ends.
func (s *session) follow(ctx context.Context) error {
	var last uint64
	s.c.mu.Lock()
	clear(s.live)
	s.c.mu.Unlock()
	for e, err := range s.client.AppEvents(ctx, s.id, 0) {
		if err != nil {
			return err
		}
		s.c.mu.Lock()
		if x := e.Executor; x != nil {
			if at, known := s.launches[x.ID]; known && !at.Equal(x.LaunchedAt) {
				s.c.blame(fmt.Errorf("the executor id %s was used at %v, and again at %v", x.ID, at, x.LaunchedAt))
			}
			s.launches[x.ID] = x.LaunchedAt
		}
		switch {
		case e.Type == api.EventReset:
			clear(s.live)
		case e.Event != api.AppEventSnapshot && e.Change <= last:
			s.c.blame(fmt.Errorf("event %d of the session follows %d", e.Change, last))
		case e.Executor != nil && e.Executor.EndedAt != nil:
			delete(s.live, e.Executor.ID)
		case e.Executor != nil:
			s.live[e.Executor.ID] = true
		}
		last = e.Change
		s.c.mu.Unlock()
	}
	return errors.New("the application has ended")
}

// followAll checks that the events of the cluster have no gap and no repetition, unless an earlier state
// was restored.
func (c *campaign) followAll(ctx context.Context) error {
	var last uint64
	for e, err := range c.api.Events(ctx, 0) {
		if err != nil {
			return err
		}
		c.mu.Lock()
		switch {
		case e.Type == api.EventReset:
			c.record("events start anew after %d with %d", last, e.Change)
			if gap := e.Change - last; e.Change >= last && gap < skippedByARestore && c.moves.Load()%2 == 0 {
				c.blame(fmt.Errorf("events after %d were missed", last))
			}
		case last != 0 && e.Change != last+1:
			c.blame(fmt.Errorf("event %d follows %d", e.Change, last))
		}
		last = e.Change
		c.mu.Unlock()
	}
	return nil
}

// check waits until the application has its executors, and knows it. Its shuffle files must be there.
func (s *session) check(t *testing.T) {
	t.Helper()
	eventually(t, "the executors of the session", func() string {
		select {
		case err := <-s.ended:
			s.ended <- err
			t.Fatal("the session ended: ", err)
		default:
		}
		list, err := s.client.AppExecutors(t.Context(), s.id)
		if err != nil {
			return err.Error()
		}
		s.c.mu.Lock()
		defer s.c.mu.Unlock()
		running := 0
		for _, e := range list.Executors {
			if e.State == "RUNNING" && s.live[e.ID] {
				running++
			}
		}
		if running != executors || len(s.live) != executors {
			return fmt.Sprintf("%d run; it knows %v", running, s.live)
		}
		return ""
	})
	if _, err := os.Stat(s.block); err != nil {
		t.Error("the shuffle service has deleted files of a running application:", err)
	}
	assert.NoError(t, s.c.complaint())
}

func (s *session) stop(t *testing.T) {
	t.Helper()
	if err := s.client.StopApp(t.Context(), s.id, "done"); err != nil {
		t.Error(err)
	}
}
