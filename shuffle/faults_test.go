//go:build linux && !portable

package shuffle_test

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

var faultSeeds = flag.Uint64("faults.seeds", 5, "number of campaigns of random faults")

const (
	heartbeatInterval = 10 * time.Second
	heartbeatTimeout  = 2 * time.Minute
	orphanTimeout     = 5 * time.Minute
)

// inOwnProcess runs the test again in a process whose writes may be made to fail, and returns true there.
func inOwnProcess(t *testing.T) bool {
	const env = "SHUFFLE_TEST_ALONE"
	if os.Getenv(env) != "" {
		return true
	}
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m", fmt.Sprint("-faults.seeds=", *faultSeeds))
	cmd.Env = append(os.Environ(), env+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the test failed in its own process: %v\n%s", err, out)
	}
	return false
}

// pipes is a listener for virtual time.
type pipes struct {
	net.Listener
	conns chan net.Conn
	done  chan struct{}
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case nc := <-p.conns:
		return nc, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

// faultyHost runs a service and its applications in virtual time.
type faultyHost struct {
	*testing.T
	dir     string
	service *shuffle.Service
	network pipes
	full    bool
	unsaved time.Duration // listening time since the service could last write
	apps    []*hostedApp
}

type hostedApp struct {
	id, file  string
	driver    *blockClient  // nil: it has to register
	silent    time.Duration // listening time since its death that the service must have counted
	restored  bool          // the service has restarted since its driver registered
	dead      bool
	forgotten bool // its executor was refused, or lost with a damaged database
}

func onFaultyHost(t *testing.T, test func(*faultyHost)) {
	synctest.Test(t, func(t *testing.T) {
		h := &faultyHost{T: t, dir: t.TempDir()}
		h.start()
		defer h.fillDisk(false)
		defer h.stop()
		test(h)
	})
}

func (h *faultyHost) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *faultyHost) start() {
	cfg := shuffle.DefaultConfig()
	cfg.Addr, cfg.DataDir, cfg.OrphanTimeout, cfg.Log = "127.0.0.1:0", h.dir, orphanTimeout, slog.New(slog.DiscardHandler)
	s, err := shuffle.New(cfg)
	h.must(err)
	listener := shuffle.Listener(s)
	h.service, h.network = s, pipes{*listener, make(chan net.Conn), make(chan struct{})}
	*listener = h.network
	go s.Serve(h.Context())
	synctest.Wait()
}

func (h *faultyHost) stop() {
	if s := h.service; s != nil {
		h.service = nil
		close(h.network.done)
		h.must(s.Close())
	}
}

// crash stops the service without letting it write, and starts it much later.
func (h *faultyHost) crash(meanwhile func()) {
	full := h.full
	h.fillDisk(true)
	h.stop()
	h.fillDisk(false)
	meanwhile()
	time.Sleep(time.Hour)
	h.fillDisk(full)
	h.start()
	for _, a := range h.apps {
		a.restored, a.silent = true, max(a.silent-h.unsaved-heartbeatInterval, 0)
	}
}

// fillDisk makes every write to a file fail, or succeed again.
func (h *faultyHost) fillDisk(full bool) {
	synctest.Wait()
	var limit syscall.Rlimit
	h.must(syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	h.full, limit.Cur = full, limit.Max
	if full {
		limit.Cur = 0
	}
	h.must(syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))
}

func (h *faultyHost) damage(random *rand.Rand) {
	path, page := filepath.Join(h.dir, "shuffle-registrations.db"), os.Getpagesize()
	data, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		return
	}
	h.must(err)
	if at := random.IntN(len(data)/page) * page; random.IntN(2) == 0 {
		data = data[:at]
	} else {
		clear(data[at:][:page])
	}
	h.must(os.WriteFile(path, data, 0o600))
}

func (h *faultyHost) dial() *blockClient {
	ours, theirs := net.Pipe()
	h.network.conns <- theirs
	return newBlockClient(ours, 4<<10, 1<<20)
}

func (h *faultyHost) call(m shufflewire.Message) error {
	c := h.dial()
	defer c.Close()
	_, err := c.RPC(m)
	return err
}

func (h *faultyHost) launch() *hostedApp {
	id := fmt.Sprint("app", len(h.apps))
	dir := filepath.Join(h.dir, "blockmgr-"+id)
	a := &hostedApp{id: id, file: filepath.Join(dir, "shuffle_0_0_0.data")}
	h.must(os.Mkdir(dir, 0o700))
	h.must(os.WriteFile(a.file, nil, 0o600))
	err := h.call(shufflewire.RegisterExecutor{AppID: id, ExecID: "1", LocalDirs: []string{dir}, SubDirs: 64})
	if a.forgotten = err != nil; a.forgotten != h.full {
		h.Fatalf("registering an executor = %v, want an error only if the disk is full (%t)", err, h.full)
	}
	h.apps = append(h.apps, a)
	h.beat(a)
	return a
}

func (h *faultyHost) beat(a *hostedApp) {
	if a.driver == nil {
		a.driver, a.restored = h.dial(), false
		_, err := a.driver.RPC(shufflewire.RegisterDriver{AppID: a.id, HeartbeatTimeoutMs: heartbeatTimeout.Milliseconds()})
		h.must(err)
	}
	if a.driver.Send(shufflewire.Frame{Type: shufflewire.OneWayMessage,
		Body: shufflewire.AppendMessage(nil, shufflewire.Heartbeat{AppID: a.id})}) != nil {
		a.driver = nil
	}
}

// run lets time pass, in which live applications must keep their files, and dead ones must lose them in time.
func (h *faultyHost) run(d time.Duration) {
	for range d / heartbeatInterval {
		time.Sleep(heartbeatInterval)
		synctest.Wait()
		if h.unsaved += heartbeatInterval; !h.full {
			h.unsaved = 0
		}
		for _, a := range h.apps {
			if a.dead {
				a.silent += heartbeatInterval
				h.wantGoneIfOverdue(a)
				continue
			}
			if !exists(a.file) {
				h.Fatalf("%s has lost its files, although it sends heartbeats", a.id)
			}
			h.beat(a)
		}
		synctest.Wait()
	}
}

func (h *faultyHost) wantGoneIfOverdue(a *hostedApp) {
	limit := heartbeatTimeout + 2*heartbeatInterval
	if a.restored {
		limit += orphanTimeout
	}
	if a.silent > limit && !a.forgotten && exists(a.file) {
		h.Fatalf("%s has its files after %s of silence, want them gone within %s", a.id, a.silent, limit)
	}
}

func (h *faultyHost) wantDeadFilesGone() {
	for _, a := range h.apps {
		if a.dead && !a.forgotten && exists(a.file) {
			h.Errorf("%s is dead, but still has its files", a.id)
		}
	}
}

func (h *faultyHost) randomStep(random *rand.Rand) {
	switch random.IntN(9) {
	case 0, 1, 2:
		h.Log("launch", h.launch().id)
	case 3, 4:
		a := h.apps[random.IntN(len(h.apps))]
		h.Log("end", a.id)
		a.dead = true
	case 5:
		h.Log("pause")
		shuffle.Stall(h.service, time.Duration(random.Int64N(int64(time.Hour))))
	case 6:
		h.Log("full disk:", !h.full)
		h.fillDisk(!h.full)
	case 7:
		h.Log("crash")
		h.crash(func() {})
	case 8:
		h.Log("damage")
		h.crash(func() { h.damage(random) })
		for _, a := range h.apps {
			a.silent = 0 // the request counts as activity
			a.forgotten = h.call(shufflewire.GetLocalDirs{AppID: a.id, ExecIDs: []string{"1"}}) != nil
		}
	}
}

func TestOnlyDeadApplicationsLoseTheirFilesUnderRandomFaults(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	for seed := range *faultSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			onFaultyHost(t, func(h *faultyHost) {
				random := rand.New(rand.NewPCG(seed, 0))
				h.launch()
				for range 30 {
					h.randomStep(random)
					h.run(time.Duration(random.IntN(20)) * heartbeatInterval)
				}
				h.fillDisk(false)
				h.launch().dead = true
				for range 3 { // no single run is long enough
					h.crash(func() {})
					h.run(orphanTimeout / 2)
				}
				h.wantDeadFilesGone()
			})
		})
	}
}

func TestAFullDiskIsCleanedWithoutWriting(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	onFaultyHost(t, func(h *faultyHost) {
		first, second := h.launch(), h.launch()
		h.fillDisk(true)
		first.dead = true
		h.run(heartbeatTimeout + time.Minute)
		h.wantDeadFilesGone()
		second.dead = true
		h.crash(func() {})
		h.run(orphanTimeout + time.Minute)
		h.wantDeadFilesGone()
	})
}

func TestADeletionThatFailsIsRepeated(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	onFaultyHost(t, func(h *faultyHost) {
		a := h.launch()
		a.dead = true
		var usual syscall.Rlimit
		h.must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &usual))
		h.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: usual.Max})) // no directory can be opened
		time.Sleep(heartbeatTimeout + time.Minute)
		synctest.Wait()
		h.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &usual))
		assert.Equal(h.T, "whether the files have outlasted the first attempt", exists(a.file), true)
		h.run(2 * time.Minute)
		h.wantDeadFilesGone()
	})
}

func TestSilenceAddsUpAcrossCrashesWithoutTheDowntime(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	onFaultyHost(t, func(h *faultyHost) {
		h.launch()
		a := h.launch()
		a.dead = true
		for listened := time.Duration(0); listened <= orphanTimeout; listened += time.Minute {
			if !exists(a.file) {
				h.Fatalf("the files are gone after %s, want them kept for %s", listened, orphanTimeout)
			}
			h.crash(func() {})
			h.run(time.Minute)
		}
		h.wantDeadFilesGone()
	})
}

func TestAStallDoesNotCountAsIdleTime(t *testing.T) {
	onFaultyHost(t, func(h *faultyHost) {
		a := h.launch()
		synctest.Wait()
		shuffle.Stall(h.service, time.Minute)
		time.Sleep(shuffle.DefaultConfig().IdleTimeout + time.Second)
		if h.beat(a); a.driver == nil {
			h.Error("the driver's connection was closed, want its deadline postponed")
		}
	})
}

func TestTimeAtTheConnectionLimitDoesNotCount(t *testing.T) {
	onFaultyHost(t, func(h *faultyHost) {
		a := h.launch()
		a.driver.Close()
		synctest.Wait()
		shuffle.LimitConnections(h.service, 1)
		other := &hostedApp{id: "other", file: a.file} // so run checks the file
		h.apps = []*hostedApp{other}
		h.run(2 * heartbeatTimeout)
		other.driver.Close()
		other.dead = true
		h.run(heartbeatTimeout + time.Minute)
		h.wantDeadFilesGone()
	})
}

func TestDamageToAnOpenFileOnAFullDiskLosesNothing(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	onFaultyHost(t, func(h *faultyHost) {
		for range 40 { // several pages
			h.launch()
		}
		path := filepath.Join(h.dir, "shuffle-registrations.db")
		data, err := os.ReadFile(path)
		h.must(err)
		for page := range slices.Chunk(data, os.Getpagesize()) {
			if bytes.Contains(page, []byte("app1\x001{")) { // the next registration goes to another page
				clear(page)
			}
		}
		h.must(os.WriteFile(path, data, 0o600))
		h.fillDisk(true)
		h.launch()
		h.fillDisk(false)
		h.run(time.Minute)
		h.crash(func() {})
		h.must(h.call(shufflewire.GetLocalDirs{AppID: "app1", ExecIDs: []string{"1"}}))
	})
}
