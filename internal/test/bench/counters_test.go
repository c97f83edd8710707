package bench_test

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

// counterSystem is the variable that makes this program a node of a service that adds to counters, and says what it is
// built on. On request, the node's own goroutines send commands for a while.
const counterSystem = "BENCH_COUNTERS"

// counterPlace says where a node runs.
type counterPlace struct {
	dir, address string
	all          []string
}

// counterNode is a running node.
type counterNode struct {
	leads func() bool
	total func() int64 // of all counters
	// term and voters are nil for plain raft.
	term   func() uint64
	voters func() int
	// senders add 1 to counters, starting with the nth. They return how many commands that took. "Read" only reads.
	senders map[string]func(n int) int
}

// counterNames has the names of the counters, all of the same length.
var counterNames = func() (all [1000]string) {
	for i := range all {
		all[i] = fmt.Sprintf("name-%03d", i)
	}
	return all
}()

func counterName(n int) string { return counterNames[n%len(counterNames)] }

// serveCounters never returns. The arguments are a directory, the address for clients, this node's address for the
// others, and those of all nodes.
func serveCounters() {
	systems := map[string]func(counterPlace) counterNode{
		"raftstore": withRaftstore, "timed": withLogTime, "invoices": withInvoices, "raft": withRaft,
	}
	s := systems[os.Getenv(counterSystem)](counterPlace{dir: os.Args[1], address: os.Args[3], all: os.Args[4:]})
	http.HandleFunc("POST /leader", func(w http.ResponseWriter, _ *http.Request) { must(json.NewEncoder(w).Encode(s.leads())) })
	http.HandleFunc("POST /total", func(w http.ResponseWriter, _ *http.Request) { must(json.NewEncoder(w).Encode(s.total())) })
	http.HandleFunc("POST /term", func(w http.ResponseWriter, _ *http.Request) { must(json.NewEncoder(w).Encode(s.term())) })
	http.HandleFunc("POST /voters", func(w http.ResponseWriter, _ *http.Request) { must(json.NewEncoder(w).Encode(s.voters())) })
	http.HandleFunc("POST /load/{sender}/{callers}/{duration}", func(w http.ResponseWriter, r *http.Request) {
		callers, err := strconv.Atoi(r.PathValue("callers"))
		must(err)
		duration, err := time.ParseDuration(r.PathValue("duration"))
		must(err)
		must(json.NewEncoder(w).Encode(s.load(s.senders[r.PathValue("sender")], callers, duration)))
	})
	http.HandleFunc("POST /latencies/{case}/{duration}", func(w http.ResponseWriter, r *http.Request) {
		i, err := strconv.Atoi(r.PathValue("case"))
		must(err)
		duration, err := time.ParseDuration(r.PathValue("duration"))
		must(err)
		must(json.NewEncoder(w).Encode(s.latencies(latencyCases[i], duration)))
	})
	must(http.ListenAndServe(os.Args[2], nil))
}

// loadReport is the outcome of a load.
type loadReport struct {
	Commands int64
	Took     time.Duration
}

// load sends commands, and checks that each was executed once.
func (s counterNode) load(send func(n int) int, callers int, duration time.Duration) loadReport {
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
	r := loadReport{Commands: sent.Load(), Took: time.Since(began)}
	if added := s.total() - before; added != r.Commands {
		log.Fatalf("%d commands were acknowledged, but %d were executed", r.Commands, added)
	}
	return r
}
