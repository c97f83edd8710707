package upload

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// inventory is what a member has.
type inventory struct {
	raftstore.Member
	reply
	responded bool
}

func (n *inventory) has(hash string) bool {
	_, found := slices.BinarySearch(n.Files, hash)
	return found
}

type inventories []*inventory

func (all inventories) majority(agrees func(*inventory) bool) bool {
	return majority(all, func(n *inventory) (bool, bool) { return n.Voter, agrees(n) })
}

func (all inventories) anyHas(hash string) bool {
	return slices.ContainsFunc(all, func(n *inventory) bool { return n.has(hash) })
}

// survey asks all members what they have.
func (s *Store) survey(ctx context.Context) (all inventories) {
	var wg sync.WaitGroup
	for _, m := range s.cfg.Log.Status().Members {
		n := &inventory{Member: m}
		all = append(all, n)
		wg.Go(func() {
			switch p, r, err := s.call(ctx, m, request{Op: opList}); {
			case err == nil:
				p.Close()
				n.reply, n.responded = r, true
			case r.Error != "":
				n.reply.Warning = "it cannot list its uploaded files: " + r.Error
			}
		})
	}
	wg.Wait()
	return all
}

// health is the result of an audit.
type health struct {
	files, scarce, lost int // scarce ones are on fewer than a majority
	bytes               int64
	warnings            map[string][]string // by node
	lacking             map[string]int      // how many files each node lacks that another has
	basis               string              // see Store.basis
}

func assess(files []fsm.File, nodes inventories) *health {
	h := &health{warnings: map[string][]string{}, lacking: map[string]int{}}
	sizes, used := map[string]int64{}, map[string]bool{}
	for _, f := range files {
		sizes[f.SHA256], used[f.SHA256] = f.Size, used[f.SHA256] || f.References > 0
	}
	for hash, size := range sizes {
		h.files, h.bytes = h.files+1, h.bytes+size
		if !nodes.anyHas(hash) {
			if used[hash] {
				h.lost++
			}
			continue
		}
		if !nodes.majority(func(n *inventory) bool { return n.has(hash) }) {
			h.scarce++
		}
		for _, n := range nodes {
			if (n.responded || n.Healthy) && !n.has(hash) { // a copy that cannot be listed cannot be fetched
				h.lacking[n.ID]++
			}
		}
	}
	for _, n := range nodes {
		if n.Healthy && !n.responded && len(sizes) > 0 { // it may hide that the others lack files
			h.lacking[n.ID] = max(h.lacking[n.ID], 1)
		}
		if n.responded && h.lacking[n.ID] > 0 {
			h.warnings[n.ID] = []string{"too few copies: it has yet to fetch " + count(h.lacking[n.ID])}
		}
		if n.reply.Warning != "" {
			h.warnings[n.ID] = append(h.warnings[n.ID], n.reply.Warning)
		}
	}
	return h
}

// inTurn calls do once no other count is under way, unless ctx ends first.
func (s *Store) inTurn(ctx context.Context, do func()) {
	select {
	case s.counting <- struct{}{}:
		defer func() { <-s.counting }()
		do()
	case <-ctx.Done():
	}
}

// count asks the members what they have, and updates the store's health. Call it through inTurn.
func (s *Store) count(ctx context.Context) (files []fsm.File, nodes inventories) {
	basis := s.basis()
	files = slices.Collect(s.cfg.State.View().Files) // before the survey, which then includes their uploads
	if len(files) > 0 {
		nodes = s.survey(ctx)
	}
	if ctx.Err() != nil { // the members have not had the time to answer
		return nil, nil
	}
	now := s.cfg.State.View()
	files = slices.DeleteFunc(files, func(f fsm.File) bool { // the nodes may be deleting it
		_, recorded := now.AnyFile(f.SHA256)
		return !recorded
	})
	h := assess(files, nodes)
	h.basis = basis
	s.health.Store(h)
	return files, nodes
}

// basis describes what a count depends on. For example, a member that has restarted may have a new disk.
func (s *Store) basis() string {
	records := 0
	for range s.cfg.State.View().Files {
		records++
	}
	if records == 0 {
		return ""
	}
	status := s.cfg.Log.Status()
	var b strings.Builder
	fmt.Fprintln(&b, records, status.Restores)
	for _, m := range status.Members {
		fmt.Fprintln(&b, m.ID, m.Voter, m.Healthy, s.host.Incarnation(m.ID))
	}
	return b.String()
}

// MissingByMember returns, by member, how many files it lacks that another member has. If the latest count may be outdated, it
// counts again, unless ctx is done. The map must not be changed.
func (s *Store) MissingByMember(ctx context.Context) map[string]int {
	if ctx.Err() != nil {
		return s.health.Load().lacking
	}
	if asked := s.basis(); s.health.Load().basis != asked {
		s.inTurn(ctx, func() {
			if counted := s.health.Load().basis; counted != asked && counted != s.basis() { // or another caller has just counted
				s.count(ctx)
			}
		})
	}
	return s.health.Load().lacking
}

// CheckRemoval returns an error if a file would be lost with a member.
func (s *Store) CheckRemoval(ctx context.Context, id string) error {
	if s.cfg.Log.MinVersion() < commandset.UploadsSince {
		return nil
	}
	v, err := s.view(ctx)
	if err != nil {
		return err
	}
	files := contents(v)
	if len(files) == 0 {
		return nil
	}
	nodes := s.survey(ctx)
	i := slices.IndexFunc(nodes, func(n *inventory) bool { return n.ID == id })
	if i < 0 {
		return nil
	}
	leaving := nodes[i]
	others := slices.Delete(nodes, i, i+1)
	files = slices.DeleteFunc(files, func(f fsm.File) bool {
		return others.anyHas(f.SHA256) || leaving.responded && !leaving.has(f.SHA256)
	})
	switch {
	case len(files) == 0:
		return nil
	case leaving.responded:
		return fmt.Errorf("%s has the only copy of %s among the reachable nodes; wait until the other nodes have fetched them, "+
			"or add --force to lose them", id, count(len(files)))
	}
	return fmt.Errorf("%s does not respond, and may have the only copy of %s; start it, or add --force to lose them", id, count(len(files)))
}

// ownWarning returns what only this node knows about its copies, or "".
func (s *Store) ownWarning() string {
	if err := *s.repairErr.Load(); err != nil {
		return "it cannot repair an uploaded file: " + err.Error()
	}
	if n := s.disk.countOutdated(); n > 0 {
		return "it has yet to encrypt " + count(n) + " with its first key, so keep the old one"
	}
	return ""
}

// Warnings describes what is wrong with a member's copies. Those for this node include the cluster's.
func (s *Store) Warnings(node string) []string {
	h := s.health.Load()
	out := slices.Clone(h.warnings[node])
	if node == s.cfg.NodeID && h.scarce > 0 {
		out = append(out, "it finds "+count(h.scarce)+" on fewer than a majority of the nodes, so don't remove a node now")
	}
	if node == s.cfg.NodeID && h.lost > 0 {
		out = append(out, "it finds no copy of "+count(h.lost)+" in use: start the nodes that are down, or upload again")
	}
	return out
}

// RegisterMetrics adds the store's metrics.
func (s *Store) RegisterMetrics(r prometheus.Registerer) error {
	for _, g := range []struct {
		name, help string
		value      func(*health) int64
	}{
		{"ha_dispatcher_uploaded_files", "Distinct uploaded files.", func(h *health) int64 { return int64(h.files) }},
		{"ha_dispatcher_uploaded_bytes", "Total size of the distinct uploaded files.", func(h *health) int64 { return h.bytes }},
		{"ha_dispatcher_uploaded_files_underreplicated", "Uploaded files on some nodes, but on fewer than a majority.",
			func(h *health) int64 { return int64(h.scarce) }},
		{"ha_dispatcher_uploaded_files_lost", "Uploaded files in use that no reachable node has.", func(h *health) int64 { return int64(h.lost) }},
	} {
		value := func() float64 { return float64(g.value(s.health.Load())) }
		if err := r.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: g.name, Help: g.help}, value)); err != nil {
			return err
		}
	}
	return nil
}

func count(files int) string { return wording.Count(float64(files), "uploaded file") }
