package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"example.com/library/jobqueue/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAJobSurvivesItsLeader(t *testing.T) {
	c := storetest.Replicate(t, kinds.Apply, storetest.Options{RestartFromSnapshots: true})
	acme := remote.Authenticated{Caller: "acme"}
	if _, err := add.Do(c.Ctx(), c.Nodes[0].Inside(), api.AddArgs{Authenticated: acme, Name: "report"}); err != nil {
		t.Fatal(err)
	}
	c.Leader().Crash()

	job, err := lease.Do(c.Ctx(), c.Leader().Inside(), api.LeaseArgs{Authenticated: acme})
	if err != nil || job.Name != "report" {
		t.Fatalf("got the job %q and the error %v, want the report", job.Name, err)
	}
	c.Same()
}

func TestEachRunningJobHasOneLease(t *testing.T) {
	storetest.Simulate(t, storetest.Simulation[queue, raftstore.Command, any]{
		Apply: kinds.Apply,
		Runs:  1,
		Generate: func(r *rand.Rand, q *queue) raftstore.Command {
			who, name := remote.Authenticated{Caller: fmt.Sprint("tenant ", r.IntN(2))}, fmt.Sprint("job ", r.IntN(5))
			j, _ := q.Jobs.Get(jobID{who.Caller, name})
			return []raftstore.Command{
				add.Command(api.AddArgs{Authenticated: who, Name: name}),
				lease.Command(api.LeaseArgs{Authenticated: who}),
				extend.Command(api.ExtendArgs{Authenticated: who, Name: name, Lease: j.Lease}),
				finish.Command(api.FinishArgs{Authenticated: who, Name: name, Lease: j.Lease}),
				remove.Command(api.RemoveArgs{Authenticated: who, Name: name}),
			}[r.IntN(5)]
		},
		Invariant: func(q *queue) error {
			running := 0
			for id, j := range q.Jobs.All() {
				if (j.State == "running") != (j.Lease != 0) {
					return fmt.Errorf("%v is %s, and has the lease %d", id, j.State, j.Lease)
				}
				running += min(int(j.Lease), 1)
			}
			timers := 0
			q.Leases.Each(func(string, time.Time, raftstore.Command) { timers++ })
			if timers != running {
				return fmt.Errorf("%d jobs are running, but %d leases would expire", running, timers)
			}
			return nil
		},
	})
}

func TestAWorkerGetsOnlyTheJobsOfItsTenant(t *testing.T) {
	worker := filepath.Join(t.TempDir(), "worker")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", worker, "./worker").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	c := storetest.Replicate(t, kinds.Apply, storetest.Options{Nodes: 1})
	byToken := func(r *http.Request) (string, error) {
		return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
	}
	handler, err := httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: byToken}, routes...)
	must(t, err)
	server := httptest.NewServer(handler)
	defer server.Close()
	clients := map[string]*remote.Client{}
	for _, tenant := range []string{"other", "acme"} {
		clients[tenant], err = remote.NewClient(remote.Config{Servers: []string{server.URL}, Header: http.Header{"Authorization": {tenant}}})
		must(t, err)
		_, err = api.Add.Do(c.Ctx(), clients[tenant], api.AddArgs{Name: "report", Input: tenant})
		must(t, err)
	}
	cmd := exec.Command(worker, "-server", server.URL, "tr", "a-z", "A-Z")
	cmd.Env = append(os.Environ(), "TOKEN=acme")
	must(t, cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()

	c.Until("the job to be done", func() bool {
		list, _ := api.List.Read(c.Ctx(), clients["acme"], api.ListArgs{})
		return len(list) == 1 && list[0].State == "done" && list[0].Output == "ACME"
	})
	job, err := api.Lease.Do(c.Ctx(), clients["other"], api.LeaseArgs{})
	if err != nil || job.Input != "other" {
		t.Fatalf("the other tenant gets %+v and the error %v, want its own job", job, err)
	}
	_, err = api.Finish.Do(c.Ctx(), clients["acme"], api.FinishArgs{Name: job.Name, Lease: job.Lease})
	if !errors.Is(err, api.ErrLeaseLost) {
		t.Errorf("finishing with another tenant's lease returns %v, want ErrLeaseLost", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
