package bench_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

const (
	putLoad   = "command"
	getLoad   = "query"
	eventLoad = "event"

	storeKeys     = 1000
	storeWatchers = 1000
	watchedKey    = "watched"
)

// TestRealLibraryAPI compares a key-value service on httpapi with etcd, each through its client.
func TestRealLibraryAPI(t *testing.T) {
	fixture.Require(t, os.Executable)
	table := newTable(t, "library-api")
	theirs, version := etcdStore(t)
	table.note(version)
	stores := []store{apiStore(t), theirs}
	var callers, watchers []system
	for _, s := range stores {
		callers = append(callers, s.withCallers(t))
	}
	rows := compare(t, callers, []load{{putLoad, 1}, {putLoad, 64}, {getLoad, 1}, {getLoad, 64}})

	delays := make([][]float64, len(stores))
	for i, s := range stores {
		watchers = append(watchers, s.withWatchers(t, &delays[i]))
	}
	for i, row := range compare(t, watchers, []load{{eventLoad, 1}})[1:] {
		row[0] = fmt.Sprintf("%s, after %s ms", eventLoad, figure(median(delays[i][1:]))) // the first turn is to warm up
		row[1] = storeWatchers
		rows = append(rows, row)
	}
	table.publish(rows)
}

// store is a running key-value service.
type store struct {
	name    string
	pids    []int
	connect func() storeClient // to the leader
}

// storeClient shares no connection with another.
type storeClient interface {
	put(ctx context.Context, key, value string) error
	get(ctx context.Context, key string) (string, error)
	// watch calls started once it can miss no later put of the key, and then event for each, until it fails.
	watch(ctx context.Context, key string, started func(), event func(value string)) error
}

// valueOf returns a value of 512 bytes that is unique to n.
func valueOf(n int) string { return strings.Repeat(fmt.Sprintf("%016d", n), 32) }

// withCallers fills the store. The callers of the system share a client, and overwrite or read the keys in turn.
func (s store) withCallers(t *testing.T) system {
	client := s.connect()
	var keys, values []string
	for i := range storeKeys {
		keys, values = append(keys, fmt.Sprintf("key-%08d", i)), append(values, valueOf(i))
	}
	put := func(ctx context.Context, n int) error { return client.put(ctx, keys[n%storeKeys], values[n%storeKeys]) }
	get := func(ctx context.Context, n int) error {
		got, err := client.get(ctx, keys[n%storeKeys])
		if want := values[n%storeKeys]; err == nil && got != want {
			return fmt.Errorf("got the value %q, want %q", got, want)
		}
		return err
	}
	if filled := send(t, loadgen.Load{Clients: 64, Count: storeKeys}, put); filled.OK != storeKeys {
		t.Fatalf("filling %s: got %+v, want %d keys", s.name, filled, storeKeys)
	}
	return system{name: s.name, pids: s.pids, request: func(what string, l loadgen.Load) *loadgen.Stats {
		if what == getLoad {
			return send(t, l, get)
		}
		return send(t, l, put)
	}}
}

// withWatchers connects the watchers. A request to the system changes their key, and lasts until all have the event. The median of
// these times in each turn is appended to delays, in milliseconds.
func (s store) withWatchers(t *testing.T, delays *[]float64) system {
	ctx, fail := context.WithCancelCause(t.Context())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	var latest atomic.Pointer[string] // the value of the key
	var missing atomic.Int64          // watchers that have yet to get it
	complete := make(chan struct{}, 1)
	await := func(done <-chan struct{}) error {
		select {
		case <-done:
		case <-ctx.Done():
		case <-time.After(time.Minute):
			fail(fmt.Errorf("%s has not served a watcher for a minute", s.name))
		}
		return context.Cause(ctx)
	}
	for range storeWatchers {
		client, started := s.connect(), make(chan struct{})
		var seen *string
		event := func(got string) {
			want := latest.Load()
			if want == seen || got != *want {
				fail(fmt.Errorf("a watcher got %q, want each value once and in order", got))
				return
			}
			seen = want
			if missing.Add(-1) == 0 {
				complete <- struct{}{}
			}
		}
		running.Go(func() { fail(client.watch(ctx, watchedKey, func() { close(started) }, event)) })
		assert.NoError(t, await(started))
	}
	writer, events := s.connect(), 0
	return system{name: s.name, pids: s.pids, request: func(_ string, l loadgen.Load) *loadgen.Stats {
		stats := send(t, l, func(context.Context, int) error {
			events++
			value := valueOf(events)
			missing.Store(storeWatchers)
			latest.Store(&value)
			if err := writer.put(ctx, watchedKey, value); err != nil {
				fail(err)
			}
			return await(complete)
		})
		*delays = append(*delays, stats.Latency.P50)
		return stats
	}}
}

func etcdStore(t *testing.T) (s store, version string) {
	leader, pids := startEtcd(t, 0)
	return store{"etcd", pids, func() storeClient { return newEtcdClient(leader) }}, etcdVersion(t, leader)
}

func apiStore(t *testing.T) store {
	leader, pids := three(t, func(i int, peers, clients []string) int {
		flags := []string{"-node-id", fmt.Sprint("n", i), "-data-dir", t.TempDir(), "-http-addr", clients[i],
			"-peers", fmt.Sprintf("n0=%s,n1=%s,n2=%s", peers[0], peers[1], peers[2])}
		return run(t, []string{apiNode + "=" + strings.Join(flags, "\n")}, os.Args[0])
	}, func(url string) (leads bool) {
		err := ask(url+"/leader", &leads)
		return err == nil && leads
	})
	return store{"`httpapi`", pids, func() storeClient {
		client, err := remote.NewClient(remote.Config{Servers: []string{leader}})
		assert.NoError(t, err)
		t.Cleanup(client.Close)
		return apiClient{client}
	}}
}

type apiClient struct{ *remote.Client }

func (c apiClient) put(ctx context.Context, key, value string) error {
	_, err := putRoute.Do(ctx, c.Client, putArgs{key, value})
	return err
}

func (c apiClient) get(ctx context.Context, key string) (string, error) {
	r, err := getRoute.Read(ctx, c.Client, key)
	return r.Value, err
}

func (c apiClient) watch(ctx context.Context, key string, started func(), event func(value string)) error {
	_, cursor, err := getRoute.ReadWithCursor(ctx, c.Client, key)
	if err != nil {
		return err
	}
	started()
	for e, err := range watchRoute.Watch(ctx, c.Client, cursor, key) {
		if err != nil {
			return err
		}
		event(e.Value.Value)
	}
	return nil
}

// apiNode is the variable that makes this program a node of the key-value service. It contains the flags, one on each line.
const apiNode = "BENCH_API_NODE"

const (
	putRoute   remote.Kind[putArgs, int64]      = "put"
	getRoute   remote.Query[string, keyedValue] = "get"
	watchRoute remote.Watch[string, keyedValue] = "watch"
)

// keyValues is the state. Like etcd, the service numbers its changes, and returns a value with its key and that number.
type keyValues struct {
	Values   ordered.Map[string, keyedValue]
	Revision int64
}

type keyedValue struct {
	Key, Value string
	Revision   int64
}

type putArgs struct{ Key, Value string }

func (a putArgs) WatchTopics() []string { return []string{a.Key} }

func (s *keyValues) put(args putArgs) (revision int64, err error) {
	s.Revision++
	s.Values.Set(args.Key, keyedValue{args.Key, args.Value, s.Revision})
	return s.Revision, nil
}

func (s *keyValues) get(key string) (keyedValue, error) {
	value, _ := s.Values.Get(key)
	return value, nil
}

func eventsOf(_ string, e httpapi.Executed) []keyedValue {
	args := e.Command.Args().(putArgs)
	return []keyedValue{{args.Key, args.Value, e.Result.(int64)}}
}

// serveAPI runs a node as docs/library/guide.md does.
func serveAPI() {
	ctx := context.Background()
	var kinds raftstore.Kinds[keyValues]
	put := raftstore.Register(&kinds, "put", (*keyValues).put)
	set := flag.NewFlagSet(apiNode, flag.ExitOnError)
	flags := operator.NewFlags(set)
	must(set.Parse(strings.Split(os.Getenv(apiNode), "\n")))
	cfg, err := flags.Config(raftstore.Config{MachineName: "key-values", BackgroundSnapshots: true})
	must(err)
	node, err := raftstore.Replicate(ctx, cfg, kinds.Apply)
	must(err)
	routes, err := httpapi.NewHandler(node, httpapi.Options{Caller: httpapi.Anyone},
		httpapi.Kind(putRoute, put),
		httpapi.Query(getRoute, (*keyValues).get),
		httpapi.Watch(watchRoute, func(key string) []string { return []string{key} }, eventsOf),
		httpapi.Query("leader", func(*keyValues, struct{}) (bool, error) { return node.IsLeader(), nil }))
	must(err)
	must(flags.Serve(ctx, node.Store, routes))
}
