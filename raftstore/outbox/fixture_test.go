package outbox_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type letter struct {
	Text string
	Tags []string
}

type office struct {
	Mail    outbox.Outbox[letter]
	Replies []string
	Last    reply
	Timers  raftstore.Timers[raftstore.Command]
}

// reply is what apply learns of a delivery, besides its body and result.
type reply struct {
	ID, Key       string
	Now, WallTime time.Time
}

type posting struct {
	raftstore.Timed
	Key, Text string
}

type message = outbox.Message[letter]

func mailOf(o *office) *outbox.Outbox[letter] { return &o.Mail }

var (
	kinds raftstore.Kinds[office]
	post  = raftstore.Register(&kinds, "post", func(o *office, p posting) (int, error) {
		tags := []string{"as added"}
		o.Mail.Add(p.Key, letter{p.Text, tags})
		tags[0] = "changed by apply"
		return o.Mail.Len(), nil
	})
	postLater = raftstore.Register(&kinds, "post-later", func(o *office, p posting) (int, error) {
		o.Timers.Set(p.Text, p.Now.Add(time.Second), post.Command(p))
		return 0, nil
	})
	// postToMany adds one message for each of so many keys.
	postToMany = raftstore.Register(&kinds, "post-to-many", func(o *office, keys int) (int, error) {
		for key := range keys {
			o.Mail.Add(fmt.Sprint(key), letter{})
		}
		return 0, nil
	})
	// replace discards all messages, and adds one for each byte.
	replace = raftstore.Register(&kinds, "replace", func(o *office, texts []byte) (int, error) {
		o.Mail = outbox.Outbox[letter]{}
		for text := range slices.Chunk(texts, 1) {
			o.Mail.Add(string(text), letter{Text: string(text)})
		}
		return 0, nil
	})
	mail = outbox.RegisterWithResult(&kinds, "mail", mailOf, func(o *office, d outbox.Delivered[letter, string]) int {
		o.Replies = append(o.Replies, d.Body.Text+d.Result)
		o.Last = reply{d.ID, d.Key, d.Now, d.WallTime}
		return len(o.Replies)
	})
)

type member = *storetest.Node[*raftstore.Node[office]]

type fixture struct {
	*storetest.Cluster[*raftstore.Node[office]]
	t        *testing.T
	registry *prometheus.Registry

	mu   sync.Mutex
	seen []message
}

func start(t *testing.T, nodes int, tune ...func(*raftstore.Config)) *fixture {
	return startWithChecks(t, nodes, true, tune...)
}

// startWithChecks can leave out the checks that copy the state after each command, which take long with a backlog.
func startWithChecks(t *testing.T, nodes int, checks bool, tune ...func(*raftstore.Config)) *fixture {
	f := &fixture{t: t, registry: prometheus.NewRegistry()}
	f.Cluster = storetest.Replicate(t, kinds.Apply, storetest.Options{
		Nodes: nodes, Loopback: simnet.Loopback(t), RestartFromSnapshots: checks,
		Tune: func(cfg *raftstore.Config) {
			cfg.Registerer = f.registry
			for _, change := range tune {
				change(cfg)
			}
		},
	})
	return f
}

// run delivers on all nodes, and notes each attempt. It returns once the leader's scheduler has started, because that treats
// earlier messages as those of another leader.
func (f *fixture) run(opts outbox.Options, deliver func(context.Context, message) (string, error)) {
	synctest.Wait() // a Run cannot start until that of a node that has stopped has left the registry
	for _, n := range f.Running() {
		go mail.Worker(func(ctx context.Context, m message) (string, error) {
			f.mu.Lock()
			f.seen = append(f.seen, m)
			f.mu.Unlock()
			return deliver(ctx, m)
		}, opts)(f.t.Context(), n.Inside())
	}
	f.Leader()
	time.Sleep(10 * time.Millisecond)
}

func (f *fixture) attempts() []message {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.seen)
}

// post uses the first letter of each text as its key.
func (f *fixture) post(texts ...string) {
	f.t.Helper()
	var all []posting
	for _, text := range texts {
		all = append(all, posting{Key: text[:1], Text: text})
	}
	_, err := post.DoAll(f.Ctx(), f.Leader().Inside(), all)
	assert.NoError(f.t, err)
}

func (f *fixture) wantReplies(want ...string) {
	f.t.Helper()
	assert.NoError(f.t, f.Leader().Inside().Read(f.Ctx(), func(o *office) {
		if !slices.Equal(o.Replies, want) {
			f.t.Errorf("the replies are %q, want %q", o.Replies, want)
		}
	}))
}

func (f *fixture) pending(n member) (all []message) {
	f.t.Helper()
	assert.NoError(f.t, n.Inside().Read(f.Ctx(), func(o *office) { all = slices.Collect(o.Mail.All()) }))
	return all
}

// wantMetrics takes the values of a single node, rounded down.
func (f *fixture) wantMetrics(want map[string]int) {
	f.t.Helper()
	families, err := f.registry.Gather()
	assert.NoError(f.t, err)
	got := map[string]int{}
	for _, family := range families {
		name := strings.TrimPrefix(family.GetName(), "ha_dispatcher_raftstore_outbox_")
		if _, ok := want[name]; ok {
			got[name] = int(family.Metric[0].GetGauge().GetValue() + family.Metric[0].GetCounter().GetValue())
		}
	}
	if !maps.Equal(got, want) {
		f.t.Errorf("the metrics are %v, want %v", got, want)
	}
}
