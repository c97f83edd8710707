// Command counters is a node of a service that adds to counters, on raftstore or on hashicorp/raft alone. On request, its
// own goroutines send commands for a while, so that no network protocol hides the cost of the library.
//
// Usage: counters SYSTEM DIRECTORY CLIENT_ADDRESS RAFT_ADDRESS ALL_RAFT_ADDRESSES...
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// place says where a node runs.
type place struct {
	dir, address string
	all          []string
}

// service is a running node.
type service struct {
	leads func() bool
	total func() int64 // of all counters
	// senders add 1 to counters, starting with the nth. They return how many commands that took.
	senders map[string]func(n int) int
}

// names has the names of the counters, all of the same length.
var names = func() (all [1000]string) {
	for i := range all {
		all[i] = fmt.Sprintf("name-%03d", i)
	}
	return all
}()

func nameOf(n int) string { return names[n%len(names)] }

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	systems := map[string]func(place) service{"raftstore": withRaftstore, "timed": withLogTime, "raft": withRaft}
	if len(os.Args) < 6 || systems[os.Args[1]] == nil {
		log.Fatal("usage: counters raftstore|timed|raft DIRECTORY CLIENT_ADDRESS RAFT_ADDRESS ALL_RAFT_ADDRESSES...")
	}
	s := systems[os.Args[1]](place{dir: os.Args[2], address: os.Args[4], all: os.Args[5:]})
	http.HandleFunc("POST /leader", func(w http.ResponseWriter, _ *http.Request) { must(json.NewEncoder(w).Encode(s.leads())) })
	http.HandleFunc("POST /load/{sender}/{callers}/{duration}", func(w http.ResponseWriter, r *http.Request) {
		callers, err := strconv.Atoi(r.PathValue("callers"))
		must(err)
		duration, err := time.ParseDuration(r.PathValue("duration"))
		must(err)
		must(json.NewEncoder(w).Encode(s.load(s.senders[r.PathValue("sender")], callers, duration)))
	})
	must(http.ListenAndServe(os.Args[3], nil))
}

// report is the outcome of a load.
type report struct {
	Commands int64
	Took     time.Duration
}

// load sends commands, and checks that each was executed once.
func (s service) load(send func(n int) int, callers int, duration time.Duration) report {
	before := s.total()
	var sent atomic.Int64
	var stop atomic.Bool
	var running sync.WaitGroup
	began := time.Now()
	time.AfterFunc(duration, func() { stop.Store(true) })
	for caller := range callers {
		running.Go(func() {
			n := send(caller)
			for !stop.Load() {
				n += send(caller + n)
			}
			sent.Add(int64(n))
		})
	}
	running.Wait()
	r := report{Commands: sent.Load(), Took: time.Since(began)}
	if added := s.total() - before; added != r.Commands {
		log.Fatalf("%d commands were acknowledged, but %d were executed", r.Commands, added)
	}
	return r
}
