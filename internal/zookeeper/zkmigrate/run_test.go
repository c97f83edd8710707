package zkmigrate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func options(server *fixture.ZooKeeper, dir string) Options {
	return Options{Source: Source{Servers: []string{server.Addr()}, Dir: dir}, Watch: 50 * time.Millisecond}
}

// A complete migration: tasks launched by the old dispatcher run on Mesos, its
// tree is in a real ZooKeeper, and a new cluster takes over.
func TestClusterTakesOverFromARealZooKeeper(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	mesos := startMesos(t, localmesos.Options{Resources: "cpus:2;mem:4096;disk:100"})
	end := filepath.Join(t.TempDir(), "end")
	const plain, relaunched, vanished = "driver-20261122141143-0001", "driver-20261122141229-0006", "driver-20261122141144-0002"
	framework := launchAsOld(t, mesos, map[string]string{
		plain:                   "while [ ! -e " + end + " ]; do sleep 0.05; done",
		relaunched + "-retry-1": "sleep 1000",
	})
	store(t, server, "/old/tree", moved(sample(t, "3.5.1"), strings.TrimSuffix(framework, "-0000")))
	n, c := startNode(t, mesos.Addr(), nil)
	ctx := t.Context()

	testutil.WaitUntil(t, "the new cluster reports what it is waiting for", func() bool {
		_, checks := n.Ready(t.Context())
		return n.LeaderStatus().Err != nil && strings.Contains(n.LeaderStatus().Err.Error(), "migrate") && strings.Contains(fmt.Sprint(checks), "migrate")
	})
	// A dry run changes nothing.
	o := options(server, "/old/tree")
	o.DryRun = true
	r, err := Run(ctx, o, Nodes{c})
	assert.NoError(t, err)
	assert.Equal(t, "drivers that the dry run would import", len(r.Imported), 11)
	assert.Equal(t, "whether the dry run is complete", r.Complete, false)
	assert.Equal(t, "the counts after the dry run", n.State().Counts(), (fsm.Counts{}))
	assert.Equal(t, "the framework ID after the dry run", n.State().Framework().ID, "")

	o.DryRun = false
	r, err = Run(ctx, o, Nodes{c})
	if err != nil || !r.Complete || r.Already || r.FrameworkID != framework || len(r.Quarantine) > 0 {
		t.Fatalf("Run = %+v, %v; want a complete first import of framework %s, with nothing quarantined", r, err, framework)
	}
	want := strings.Fields("0001 0002 0003 0004 0005 0006 0007 0008 0009 0010 0011")
	if got := lines(r.Imported); !reflect.DeepEqual(got, want) {
		t.Errorf("imported %v", got)
	}
	if text := textOf(t, r); !strings.Contains(text, "taken over: 11") || !strings.Contains(text, "not in ZooKeeper") {
		t.Errorf("want 'taken over: 11' and 'not in ZooKeeper' in the report, got:\n%s", text)
	}

	// Running tasks are adopted under the old framework id.
	for _, id := range []string{plain, relaunched} {
		testutil.WaitUntil(t, id+" is adopted", func() bool {
			d, _ := n.State().Driver(id)
			return d.State == fsm.DriverRunning && d.Current().Last != nil
		})
	}
	if fw := n.State().Framework(); fw.ID != framework || fw.State != fsm.FrameworkSubscribed {
		t.Errorf("framework = %+v, want %s to be subscribed", fw, framework)
	}
	if d, _ := n.State().Driver(relaunched); d.Current().TaskID != relaunched+"-retry-1" || d.Retries != 1 || d.Current().Number != 1 {
		t.Errorf("relaunched driver has %d retries and attempt %+v, want 1 retry and attempt 1 with task %s-retry-1", d.Retries, d.Current(), relaunched)
	}
	// A supervised driver whose task is unknown to Mesos is retried. Its two
	// CPUs are not available.
	if d := awaitState(t, n, vanished, fsm.DriverRetrying); d.Retries != 1 || d.Current().TaskID != vanished {
		t.Errorf("driver with an unknown task has %d retries and task %s, want 1 and %s", d.Retries, d.Current().TaskID, vanished)
	}
	checkWaiting(t, n.State().View())

	// A second run changes nothing.
	before := n.State().Counts()
	r, err = Run(ctx, o, Nodes{c})
	assert.NoError(t, err)
	assert.Equal(t, "whether the second run finds the import done", r.Already, true)
	assert.Equal(t, "whether the second run is complete", r.Complete, true)
	assert.Equal(t, "drivers known to the second run", len(r.Known), 11)
	assert.Equal(t, "drivers imported by the second run", len(r.Imported), 0)
	assert.Equal(t, "the counts after the second run", n.State().Counts(), before)

	if _, err := PlanRollback(ctx, o, Nodes{c}); !errors.Is(err, ErrConnected) {
		t.Errorf("PlanRollback while subscribed returned %v, want ErrConnected", err)
	}

	// The adopted driver ends, and the queue moves: a retry that is due goes
	// first, in its own order, and launched drivers keep their numbering.
	assert.NoError(t, os.WriteFile(end, nil, 0o644))
	awaitState(t, n, plain, fsm.DriverFinished)
	testutil.WaitUntil(t, "a waiting driver is launched", func() bool {
		launched := false
		n.State().View().After(0, func(d *fsm.Driver) bool {
			launched = launched || d.ID != plain && d.ID != relaunched && d.Current() != nil && d.Current().AgentHost != ""
			return true
		})
		return launched
	})
}

func quarantineIn(t *testing.T, file string) (all []Quarantined) {
	t.Helper()
	raw, err := os.ReadFile(file)
	assert.NoError(t, err)
	assert.NoError(t, json.Unmarshal(raw, &all))
	return all
}

func textOf(t *testing.T, r *Report) string {
	t.Helper()
	var b bytes.Buffer
	assert.NoError(t, r.WriteText(&b))
	return b.String()
}

// checkWaiting checks the waiting drivers in the tree of 3.5.1.
func checkWaiting(t *testing.T, v *fsm.View) {
	t.Helper()
	var queue []string
	v.Waiting(func(d *fsm.Driver) bool {
		queue = append(queue, d.ID[len(d.ID)-4:]+" "+d.Queue)
		return true
	})
	if want := []string{"0008 urgent", "0007 default", "0009 default", "0010 default", "0011 default"}; !reflect.DeepEqual(queue, want) {
		t.Errorf("the queue is %v, want %v", queue, want)
	}
	retries := make(map[string]int32)
	v.Retrying(func(d *fsm.Driver) bool {
		retries[d.ID[len(d.ID)-4:]] = d.Retries
		if d.NextAttempt != uint32(d.Retries) && d.Retries > 1 {
			t.Errorf("%s: next attempt %d after %d failures", d.ID, d.NextAttempt, d.Retries)
		}
		return true
	})
	if want := map[string]int32{"0002": 1, "0003": 6, "0004": 6, "0005": 2}; !reflect.DeepEqual(retries, want) {
		t.Errorf("retries %v, want %v", retries, want)
	}
	if d, _ := v.Driver("driver-20261122141146-0003"); d.WaitSeconds != 32 || d.LastStatus().Message != "Command exited with status 1" {
		t.Errorf("retrying driver waits %ds after %+v, want 32s after 'Command exited with status 1'", d.WaitSeconds, d.LastStatus())
	}
}

func TestDriversThatCannotBeTakenOverStopARealMigrationUnlessAllowed(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	files := sample(t, "2.4.8")
	files[dirQueue+"/driver-bad"] = []byte("garbage")
	store(t, server, DefaultDir, files)
	// No Mesos responds there, and the queue "urgent" of one driver is not
	// declared.
	n, c := startNode(t, "127.0.0.1:1", map[string]string{"spark.mesos.dispatcher.queue.urgent": ""})
	o := options(server, DefaultDir)
	r, err := Run(t.Context(), o, Nodes{c})
	if !errors.Is(err, ErrQuarantine) || len(r.Quarantine) != 2 || r.Complete {
		t.Fatalf("Run = %+v, %v; want an incomplete import with 2 quarantined drivers, and ErrQuarantine", r, err)
	}
	if n.State().Counts() != (fsm.Counts{}) {
		t.Fatalf("counts after the refused import = %+v, want no drivers", n.State().Counts())
	}
	if text := textOf(t, r); !strings.Contains(text, "driver-bad  the node cannot be read") || !strings.Contains(text, "has not taken over") {
		t.Errorf("want the report to say that driver-bad cannot be read and that the cluster has not taken over, got:\n%s", text)
	}
	o.Quarantine = filepath.Join(t.TempDir(), "missing", "left.json")
	r, err = Run(t.Context(), o, Nodes{c})
	if !errors.Is(err, os.ErrNotExist) || r.Complete {
		t.Fatalf("Run = %+v, %v; want an incomplete import and the error %q", r, err, os.ErrNotExist)
	}
	if n.State().Counts() != (fsm.Counts{}) {
		t.Fatalf("counts after the quarantine could not be saved = %+v, want no drivers", n.State().Counts())
	}
	o.Quarantine = filepath.Join(t.TempDir(), "left.json")
	r, err = Run(t.Context(), o, Nodes{c})
	kept := quarantineIn(t, o.Quarantine)
	if err != nil || !r.Complete || len(kept) != len(r.Quarantine) || len(r.Imported) != r.Drivers-len(kept) {
		t.Fatalf("Run = %+v, %v; want a complete import of all but the %d drivers that were saved in quarantine", r, err, len(kept))
	}
	if string(kept[0].Data) != "garbage" {
		t.Errorf("data of the first quarantined node = %q, want 'garbage'", kept[0].Data)
	}
	if kept[1].Driver == nil || kept[1].Driver.Submission.SparkProperties["spark.app.name"] != "urgent one" || !strings.Contains(kept[1].Reason, "queue") {
		t.Errorf("second quarantined node = %+v, want the driver 'urgent one', refused for its queue", kept[1])
	}
}

func TestARunningDriverIsAdoptedEvenIfItCouldNotBeLaunchedHere(t *testing.T) {
	n, c := startNode(t, "127.0.0.1:1", nil)
	testutil.WaitUntil(t, "there is a leader", func() bool { return n.Service().Leader() != "" })
	odd := importapi.Submission{AppResource: "http://r/a.jar", MainClass: "M",
		SparkProperties: map[string]string{"spark.app.name": "odd", "spark.driver.cores": "many"}}
	running := importapi.Driver{ID: "driver-1", Submission: odd, State: "RUNNING", TaskID: "driver-1", Cores: 2, MemoryMiB: 500}
	queued := importapi.Driver{ID: "driver-2", Submission: odd, State: "QUEUED"}
	reply, err := Nodes{c}.Import(t.Context(),
		importapi.Request{FrameworkID: "fw", Complete: true, Drivers: []importapi.Driver{running, queued}})
	if err != nil || reply.Complete {
		t.Fatalf("Import = %+v, %v; want an incomplete import and no error", reply, err)
	}
	if reply.Drivers[0].Outcome != importapi.Imported || len(reply.Drivers[0].Warnings) == 0 {
		t.Fatalf("running driver = %+v, want it imported with a warning", reply.Drivers[0])
	}
	if reply.Drivers[1].Outcome != importapi.Refused || !strings.Contains(reply.Drivers[1].Reason, "cores") {
		t.Fatalf("queued driver = %+v, want it refused for its cores", reply.Drivers[1])
	}
	if d, _ := n.State().Driver("driver-1"); d.State != fsm.DriverRunning || d.Cores != 2 || d.MemMiB != 500 || d.Name != "odd" {
		t.Errorf("adopted driver = %+v, want 'odd' running with 2 cores and 500 MiB", d)
	}
}

func TestAnotherFrameworkInARealZooKeeperIsRefused(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	store(t, server, DefaultDir, sample(t, "3.5.1"))
	n, c := startNode(t, "127.0.0.1:1", nil)
	testutil.WaitUntil(t, "there is a leader", func() bool { return n.Service().Leader() != "" })
	assert.NoError(t, n.Service().CompleteImport(t.Context(), "another"))
	r, err := Run(t.Context(), options(server, DefaultDir), Nodes{c})
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "awaitMigration") || len(r.Imported) > 0 {
		t.Errorf("Run = %+v, %v; want nothing imported, and ErrInUse with a mention of awaitMigration", r, err)
	}
	_, err = Nodes{c}.Import(t.Context(), importapi.Request{FrameworkID: oldUUID, Complete: true})
	assert.ErrorContains(t, err, "another")
}

func TestARunningDispatcherInARealZooKeeperIsNotTakenOver(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	files := sample(t, "3.5.1")
	store(t, server, DefaultDir, files)
	o, untouched := options(server, DefaultDir), &memory{}

	answer, status := `{"frameworks":[{"id":"x"},{"id":"`+oldUUID+`-0000","active":true,"connected":true}]}`, http.StatusOK
	master := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/master/frameworks" {
			t.Errorf("asked for %s", r.URL)
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte(answer))
	}))
	defer master.Close()
	o.Mesos = AskMesos(master.Client(), nil, "127.0.0.1:1", strings.TrimPrefix(master.URL, "http://"))
	if _, err := Run(t.Context(), o, untouched); !errors.Is(err, ErrAlive) {
		t.Errorf("connected to Mesos: %v", err)
	}
	for name, c := range map[string]struct {
		answer string
		status int
		alive  bool
	}{
		"not connected": {`{"frameworks":[{"id":"` + oldUUID + `-0000","active":true,"connected":false}]}`, 200, false},
		"before 1.0":    {`{"frameworks":[{"id":"` + oldUUID + `-0000","active":true}]}`, 200, true},
		"unknown":       {`{"frameworks":[]}`, 200, false},
	} {
		answer, status = c.answer, c.status
		if f, err := o.Mesos(t.Context(), oldUUID+"-0000"); err != nil || f.Connected != c.alive {
			t.Errorf("%s: Connected = %t, %v; want %t", name, f.Connected, err, c.alive)
		}
	}
	answer, status = "no", http.StatusForbidden
	if _, err := Run(t.Context(), o, untouched); err == nil || errors.Is(err, ErrAlive) || !strings.Contains(err.Error(), "403") {
		t.Errorf("when Mesos refuses: got the error %v, want one that mentions 403 and is not ErrAlive", err)
	}
	if len(untouched.batches) > 0 {
		t.Errorf("drivers were imported: %v", untouched.batches)
	}

	// Something writes while the tree is being read.
	o.Mesos = nil
	ctx, cancel := context.WithCancel(t.Context())
	busy := make(chan struct{})
	go func() {
		defer close(busy)
		zk := dial(t, server)
		defer zk.Close()
		for ctx.Err() == nil {
			_ = zk.Create(DefaultDir+"/"+dirQueue+"/new", nil)
			_ = zk.Delete(DefaultDir + "/" + dirQueue + "/new")
		}
	}()
	alive := false
	testutil.WaitUntil(t, "the writer is noticed", func() bool {
		_, err := Run(ctx, o, &memory{})
		alive = errors.Is(err, ErrAlive)
		return alive
	})
	cancel()
	<-busy
}

func TestMigratingFromAnEmptyRealZooKeeperIsAnError(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	if _, err := Run(t.Context(), options(server, "/nothing"), &memory{}); !errors.Is(err, ErrNoTree) {
		t.Errorf("Run on a missing directory returned %v, want ErrNoTree", err)
	}
}

func TestBatchesAreBoundedInNumberAndSize(t *testing.T) {
	p := &Plan{FrameworkID: "fw"}
	for range 2*maxBatchDrivers + 50 {
		p.Drivers = append(p.Drivers, importapi.Driver{ID: "driver"})
	}
	for range 5 {
		p.Drivers = append(p.Drivers,
			importapi.Driver{ID: "driver", Submission: importapi.Submission{AppArgs: []string{strings.Repeat("x", 400_000)}}})
	}
	m := &memory{}
	r := &Report{}
	var done []int
	of := 0
	r.add(assert.Must(sendDrivers(t.Context(), m, p, false, func(_ string, n, total int) { done = append(done, n); of = total })), false)
	assert.Elements(t, "the sizes of the batches", m.batches, []int{maxBatchDrivers, maxBatchDrivers, 52, 2, 1})
	assert.Equal(t, "imported drivers", len(r.Imported), of)
	assert.Equal(t, "the number of progress reports", len(done), 5)
	assert.Equal(t, "the total in the progress reports", of, 2*maxBatchDrivers+55)
	assert.Equal(t, "the last reported progress", done[4], of)
}
