package upload

import (
	"context"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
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

func count(files int) string { return wording.Count(float64(files), "uploaded file") }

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
