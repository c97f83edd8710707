package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const waitTimeout = 2 * time.Minute

// master is the node of one Mesos master.
type master struct {
	conn *Conn
	node string
}

// info returns a MasterInfo in the format of Mesos 1.11.
func info(ip string, port int) []byte {
	return fmt.Appendf(nil, `{"address":{"hostname":"m.example","ip":%q,"port":%d},"capabilities":[{"type":"AGENT_UPDATE"}],`+
		`"hostname":"m.example","id":"0d1a","ip":16777343,"pid":"master@%s:%d","port":%d,"version":"1.11.0"}`, ip, port, ip, port, port)
}

func dial(t testing.TB, server *fixture.ZooKeeper, session time.Duration) *Conn {
	t.Helper()
	c, err := Dial(context.Background(), Config{Servers: []string{server.Addr()}, Session: session})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// stand enters a master into the election, with its own session.
func stand(t testing.TB, server *fixture.ZooKeeper, path string, data []byte) *master {
	t.Helper()
	m := &master{conn: dial(t, server, 10*time.Second)}
	var err error
	if m.node, err = m.conn.CreateEphemeral(path, data); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *master) resign() { m.conn.Close() }

func detector(t testing.TB, url string, o DetectorOptions) *Detector {
	t.Helper()
	parsed, err := mesosutil.ParseMaster(url)
	if err != nil {
		t.Fatal(err)
	}
	d, err := NewDetector(parsed, o)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

type outcome struct {
	masters []string
	err     error
}

func follow(ctx context.Context, d *Detector, previous []string) <-chan outcome {
	out := make(chan outcome, 1)
	go func() {
		masters, err := d.Detect(ctx, previous)
		out <- outcome{masters, err}
	}()
	return out
}

func expect(t *testing.T, out <-chan outcome, want string) []string {
	t.Helper()
	select {
	case o := <-out:
		if o.err != nil || len(o.masters) != 1 || o.masters[0] != want {
			t.Fatalf("got %v, %v, want %s", o.masters, o.err, want)
		}
		return o.masters
	case <-time.After(waitTimeout):
		t.Fatalf("no answer; want %s", want)
		return nil
	}
}

func TestElectionInARealZooKeeperIsFollowed(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	setup := dial(t, server, 10*time.Second)
	defer setup.Close()
	d := detector(t, "mesos://zk://"+server.Addr()+"/prod/mesos", DetectorOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	// Neither the path nor a master exists yet.
	waiting := follow(ctx, d, []string{"127.0.0.1:1"})
	for _, path := range []string{"/prod", "/prod/mesos", "/prod/mesos/log_replicas"} {
		if err := setup.Create(path, nil); err != nil {
			t.Fatal(err)
		}
	}
	first := stand(t, server, "/prod/mesos/json.info_", info("127.0.0.1", 5050))
	leader := expect(t, waiting, "127.0.0.1:5050")

	// A second master changes nothing until the first one is gone.
	second := stand(t, server, "/prod/mesos/json.info_", info("127.0.0.1", 5051))
	defer second.resign()
	changes := follow(ctx, d, leader)
	third := stand(t, server, "/prod/mesos/json.info_", info("127.0.0.1", 5052))
	first.resign()
	leader = expect(t, changes, "127.0.0.1:5051")
	defer third.resign()

	// A known leader is returned at once.
	expect(t, follow(ctx, d, nil), "127.0.0.1:5051")
	expect(t, follow(ctx, d, []string{"127.0.0.1:5050"}), "127.0.0.1:5051")

	// While nobody leads, Detect waits.
	changes = follow(ctx, d, leader)
	second.resign()
	leader = expect(t, changes, "127.0.0.1:5052")
	changes = follow(ctx, d, leader)
	third.resign()
	fourth := stand(t, server, "/prod/mesos/json.info_", info("127.0.0.1", 5053))
	defer fourth.resign()
	leader = expect(t, changes, "127.0.0.1:5053")

	changes = follow(ctx, d, leader)
	cancel()
	if o := <-changes; !errors.Is(o.err, context.Canceled) {
		t.Errorf("canceled detection = %v, %v; want context.Canceled", o.masters, o.err)
	}
}

func TestAPathWithoutMastersInARealZooKeeperIsNamed(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	setup := dial(t, server, 10*time.Second)
	defer setup.Close()
	d := detector(t, "zk://"+server.Addr()+"/mesos", DetectorOptions{})
	for _, step := range []struct{ want, thenCreate string }{
		{"/mesos does not exist", "/mesos"},
		{"/mesos has no masters", "/mesos/json.info_0000000099"},
		{"/mesos/json.info_0000000099 is invalid", "/mesos/log_replicas"},
	} {
		if _, err := d.Detect(t.Context(), nil); !errors.Is(err, ErrNoMaster) || !strings.Contains(err.Error(), step.want) {
			t.Errorf("Detect returned %v, want ErrNoMaster and %q", err, step.want)
		}
		if err := setup.Create(step.thenCreate, nil); err != nil {
			t.Fatal(err)
		}
	}
	defer stand(t, server, "/mesos/json.info_", info("127.0.0.1", 5050)).resign()
	expect(t, follow(t.Context(), d, nil), "127.0.0.1:5050")
}

func TestARebuiltRealZooKeeperIsFollowed(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	elect := func(port, transactions int) {
		c := dial(t, server, 10*time.Second)
		defer c.Close()
		err := errors.Join(c.Create("/mesos", nil), c.Create("/mesos/json.info_0000000001", info("127.0.0.1", port)))
		for i := range transactions {
			err = errors.Join(err, c.Create(fmt.Sprint("/other", i), nil))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	elect(5050, 50) // the new server will be behind what the detector has seen
	d := detector(t, "zk://"+server.Addr()+"/mesos", DetectorOptions{})
	d.conn.DialTimeout = waitTimeout
	defer d.leave(d.join()) // keeps the session between the calls
	leader := expect(t, follow(t.Context(), d, nil), "127.0.0.1:5050")
	changes := follow(t.Context(), d, leader)
	if err := server.Rebuild(t.Context()); err != nil {
		t.Fatal(err)
	}
	elect(5051, 0)
	expect(t, changes, "127.0.0.1:5051")
}

// ZooKeeper accepts 60 sessions per host, but a node may have a thousand
// frameworks.
func TestAnyNumberOfCallersShareARealSession(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	setup := dial(t, server, 10*time.Second)
	defer setup.Close()
	if err := setup.Create("/mesos", nil); err != nil {
		t.Fatal(err)
	}
	first := stand(t, server, "/mesos/json.info_", info("127.0.0.1", 5050))
	second := stand(t, server, "/mesos/json.info_", info("127.0.0.1", 5051))
	defer second.resign()
	d := detector(t, "zk://"+server.Addr()+"/mesos", DetectorOptions{})
	const callers = 200
	var changes []<-chan outcome
	for range callers {
		changes = append(changes, follow(t.Context(), d, []string{"127.0.0.1:5050"}))
	}
	expect(t, follow(t.Context(), d, nil), "127.0.0.1:5050")
	first.resign()
	for _, c := range changes {
		expect(t, c, "127.0.0.1:5051")
	}
}

func TestDetectionFailsWhileARealServerIsDownAndThenRecovers(t *testing.T) {
	t.Parallel()
	server := fixture.RequireZooKeeper(t)
	m := stand(t, server, "/json.info_", info("127.0.0.1", 5050))
	setup := dial(t, server, time.Second)
	if err := setup.Create("/mesos", nil); err != nil {
		t.Fatal(err)
	}
	setup.Close()
	defer m.resign()
	lasting := stand(t, server, "/mesos/json.info_", info("127.0.0.1", 5050))
	defer lasting.resign()
	d := detector(t, "zk://"+server.Addr()+"/mesos", DetectorOptions{Session: 2 * time.Second})
	leader := expect(t, follow(t.Context(), d, nil), "127.0.0.1:5050")

	// detect retries until there is a result, as the scheduler client does.
	detect := func(ctx context.Context, previous []string) <-chan outcome {
		out := make(chan outcome, 1)
		go func() {
			for {
				masters, err := d.Detect(ctx, previous)
				if err == nil || ctx.Err() != nil {
					out <- outcome{masters, err}
					return
				}
				time.Sleep(20 * time.Millisecond)
			}
		}()
		return out
	}
	t.Run("restart", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		changes := detect(ctx, leader)
		server.Kill()
		if err := server.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
		next := stand(t, server, "/mesos/json.info_", info("127.0.0.1", 5051))
		defer next.resign()
		if err := next.conn.Delete(lasting.node); err != nil && !errors.Is(err, ErrNoNode) {
			t.Fatal(err)
		}
		leader = expect(t, changes, "127.0.0.1:5051")
	})
	t.Run("session expired", func(t *testing.T) {
		// The detector's session expires while the server is frozen;
		// afterwards, the election continues.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		failed := follow(ctx, d, leader)
		server.Freeze()
		select {
		case o := <-failed:
			if o.err == nil {
				t.Errorf("got %v from a frozen server", o.masters)
			}
		case <-time.After(waitTimeout):
			t.Error("a frozen server was not noticed")
		}
		server.Thaw()
		next := stand(t, server, "/mesos/json.info_", info("127.0.0.1", 5052))
		defer next.resign()
		expect(t, detect(ctx, leader), "127.0.0.1:5052")
	})
	t.Run("unreachable", func(t *testing.T) {
		server.Kill()
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if o := <-follow(ctx, d, nil); !errors.Is(o.err, context.DeadlineExceeded) && !errors.Is(o.err, ErrUnreachable) {
			t.Errorf("detection without a server = %v, %v; want a timeout or ErrUnreachable", o.masters, o.err)
		}
	})
}

func TestAMasterIsNamedByItsInfo(t *testing.T) {
	binary, err := (&mesos.MasterInfo{ID: "x", IP: 16777343, Port: new(uint32(5055)), PID: new("master@192.0.2.7:5055")}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, node, data, want string
		https                  bool
	}{
		{"JSON", "json.info_0000000001", string(info("192.0.2.1", 5050)), "192.0.2.1:5050", false},
		{"JSON with TLS", "json.info_0000000001", string(info("192.0.2.1", 5050)), "https://m.example:5050", true},
		{"without an address", "json.info_0000000001", `{"hostname":"m.example","pid":"master@192.0.2.9:5051","port":5051}`, "192.0.2.9:5051", false},
		{"only a host name", "json.info_0000000001", `{"hostname":"m.example","port":5051}`, "m.example:5051", false},
		{"IPv6", "json.info_0000000001", `{"address":{"ip":"2001:db8::1","port":5050}}`, "[2001:db8::1]:5050", false},
		{"protobuf", "info_0000000001", string(binary), "192.0.2.7:5055", false},
		{"no address", "json.info_0000000001", `{}`, "", false},
		{"no JSON", "json.info_0000000001", `json`, "", false},
		{"no protobuf", "info_0000000001", "\xff\xff", "", false},
		{"no port", "json.info_0000000001", `{"hostname":"m"}`, "", false},
		{"HTTPS ignores the pid", "json.info_0000000001", `{"hostname":"m","port":1,"pid":"master@192.0.2.1:2"}`, "https://m:1", true},
		{"an invalid pid", "json.info_0000000001", `{"hostname":"m","port":1,"pid":"master@nonsense"}`, "m:1", false},
		{"an invalid port in the pid", "json.info_0000000001", `{"port":1,"pid":"master@192.0.2.1:x"}`, "192.0.2.1:1", false},
		{"port out of range", "json.info_0000000001", `{"hostname":"m","port":70000}`, "", false},
	} {
		d := detector(t, "zk://h/mesos", DetectorOptions{HTTPS: c.https})
		got, err := d.address(c.node, []byte(c.data))
		if err == nil {
			got = d.scheme + got
		}
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: %q, %v, want %q", c.name, got, err, c.want)
		}
	}
}
func TestTheMasterWithTheLowestSequenceNumberLeads(t *testing.T) {
	for names, want := range map[string]string{
		"":                   "",
		"log_replicas,other": "",
		"json.info_0000000012,json.info_0000000003":        "json.info_0000000003",
		"json.info_0000000012,info_0000000003,replicas_01": "info_0000000003",
		"json.info_0000000003,json.info_0000000012":        "json.info_0000000003",
		"json.info_x,json.info_0000000009":                 "json.info_0000000009",
	} {
		if got := leaderNode(strings.Split(names, ",")); got != want {
			t.Errorf("%s: %q, want %q", names, got, want)
		}
	}
}

func TestAListOfMastersIsRefused(t *testing.T) {
	m, err := mesosutil.ParseMaster("host:5050")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := NewDetector(m, DetectorOptions{}); err == nil {
		t.Error("host:5050 was accepted as a ZooKeeper URL")
	}
}

func TestTheElectionInARealZooKeeperThatEnforcesAuthenticationIsPrivate(t *testing.T) {
	t.Setenv("JAVA_TOOL_OPTIONS", "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest")
	server := fixture.RequireZooKeeper(t)
	conn := assert.Must(Dial(t.Context(), Config{Servers: []string{server.Addr()}, User: "mesos", Password: "word"}))
	defer conn.Close()
	assert.NoError(t, conn.Create("/mesos", nil))
	assert.Must(conn.CreateEphemeral("/mesos/json.info_", info("127.0.0.1", 5050)))

	var log strings.Builder
	d := detector(t, "zk://mesos:word@"+server.Addr()+"/mesos", DetectorOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	for range 2 {
		expect(t, follow(t.Context(), d, nil), "127.0.0.1:5050")
		assert.Equal(t, "the election is private", d.IsPrivate(), true)
	}
	assert.Equal(t, "the number of warnings", strings.Count(log.String(), "drivers cannot read the election"), 1)
}

func TestAFailedCheckOfTheAccessToARealZooKeeperIsRepeated(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	conn := dial(t, server, 30*time.Second)
	assert.NoError(t, conn.Create("/mesos", nil))
	assert.Must(conn.CreateEphemeral("/mesos/json.info_", info("127.0.0.1", 5050)))
	d := detector(t, "zk://mesos:word@"+server.Addr()+"/mesos", DetectorOptions{})
	changed, returned := make(chan Event), make(chan struct{})
	go func() {
		defer close(returned)
		d.awaitChange(t.Context(), changed)
	}()
	for deadline := time.Now().Add(waitTimeout); d.IsPrivate() && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
	}
	close(changed)
	<-returned
	assert.Equal(t, "the election is private", d.IsPrivate(), false)
}
