package upload

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The log does not record which node has which file. This file finds that out by asking all members, and derives the
// warnings, the metrics and the checks that keep an operator from losing the last copy of a file.

// inventory is one member's reply to opList. If the member has not responded, it lists no files.
type inventory struct {
	raftstore.Member
	reply
	responded bool
}

// has reports whether the member has listed the file with this hash.
func (n *inventory) has(hash string) bool {
	_, found := slices.BinarySearch(n.Files, hash)
	return found
}

// inventories has the inventory of each member of the cluster.
type inventories []*inventory

// hasMajority reports whether agrees holds for more than half of the voters.
func (all inventories) hasMajority(agrees func(*inventory) bool) bool {
	return hasMajority(all, func(n *inventory) (bool, bool) { return n.Voter, agrees(n) })
}

// anyHas reports whether any member has listed the file with this hash.
func (all inventories) anyHas(hash string) bool {
	return slices.ContainsFunc(all, func(n *inventory) bool { return n.has(hash) })
}

// survey asks all members, including this node, which files they have. It asks them concurrently, and returns an
// inventory for each, whether or not it has responded.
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

// health summarizes the copies in the cluster, as of one countCopies. It is immutable once it has been stored in
// Store.health.
type health struct {
	// Of all distinct files, the underreplicated ones have a copy, but not on a majority of the voters. The lost ones
	// are in use, and on no member that has responded.
	files, underreplicated, lost int
	bytes                        int64               // the total size of the distinct files
	warnings                     map[string][]string // by node
	missing                      map[string]int      // how many files each node lacks that another has
	basis                        string              // see Store.countBasis
}

// assessHealth computes the health from the records of the files and the members' inventories. inUse has the hashes of the files
// whose loss matters. The files of ended jobs are not among them, because a cluster lacks those after any restore of a default backup.
func assessHealth(files []fsm.File, inUse map[string]bool, nodes inventories) *health {
	h := &health{warnings: map[string][]string{}, missing: map[string]int{}}
	sizes := map[string]int64{}
	for _, f := range files {
		sizes[f.SHA256] = f.Size
	}
	for hash, size := range sizes {
		h.files++
		h.bytes += size
		if !nodes.anyHas(hash) {
			if inUse[hash] {
				h.lost++
			}
			continue
		}
		if !nodes.hasMajority(func(n *inventory) bool { return n.has(hash) }) {
			h.underreplicated++
		}
		for _, n := range nodes {
			if (n.responded || n.Healthy) && !n.has(hash) { // a copy that cannot be listed cannot be fetched
				h.missing[n.ID]++
			}
		}
	}
	for _, n := range nodes {
		if n.Healthy && !n.responded && len(sizes) > 0 { // it may have files that the others lack
			h.missing[n.ID] = max(h.missing[n.ID], 1)
		}
		if n.responded && h.missing[n.ID] > 0 {
			h.warnings[n.ID] = []string{"too few copies: it has yet to fetch " + formatFileCount(h.missing[n.ID])}
		}
		if n.reply.Warning != "" {
			h.warnings[n.ID] = append(h.warnings[n.ID], n.reply.Warning)
		}
	}
	return h
}

// countCopies surveys the members, and stores the result in s.health. It returns the records that it has counted and
// the inventories, or nothing if ctx is done. The caller must hold s.countMu.
func (s *Store) countCopies(ctx context.Context) (files []fsm.File, nodes inventories) {
	basis := s.countBasis()
	// Take the records before the survey. A file is stored before its record is committed, so the survey then sees all
	// their uploads.
	files = slices.Collect(s.cfg.State.View().Files)
	if len(files) > 0 {
		nodes = s.survey(ctx)
	}
	if ctx.Err() != nil { // the members have not had the time to respond
		return nil, nil
	}
	latest := s.cfg.State.View()
	files = slices.DeleteFunc(files, func(f fsm.File) bool { // the nodes may be deleting a file whose record is gone
		_, recorded := latest.AnyFile(f.SHA256)
		return !recorded
	})
	var inUse map[string]bool
	if slices.ContainsFunc(files, func(f fsm.File) bool { return !nodes.anyHas(f.SHA256) }) { // rare, and it reads all drivers
		inUse = NeededFiles(latest, latest)
	}
	h := assessHealth(files, inUse, nodes)
	h.basis = basis
	s.health.Store(h)
	return files, nodes
}

// countBasis returns a fingerprint of what a count depends on: the number of records, the restores, and the members
// with their health and incarnation. If it has changed, the count may be outdated. For example, a member that has
// restarted may have a new disk. It is "" if there are no files.
func (s *Store) countBasis() string {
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
		fmt.Fprintln(&b, m.ID, m.Voter, m.Healthy, s.sidecar.Incarnation(m.ID))
	}
	return b.String()
}

// MissingByMember returns, by member ID, how many files the member lacks that another member has. If the latest count
// may be outdated, it counts again, unless ctx is done. The caller must not change the map.
func (s *Store) MissingByMember(ctx context.Context) map[string]int {
	if ctx.Err() != nil {
		return s.health.Load().missing
	}
	if requested := s.countBasis(); s.health.Load().basis != requested && s.countMu.Acquire(ctx) == nil {
		defer s.countMu.Unlock()
		// Another caller may have counted while this one was waiting for the lock.
		if counted := s.health.Load().basis; counted != requested && counted != s.countBasis() {
			s.countCopies(ctx)
		}
	}
	return s.health.Load().missing
}

// CheckRemoval returns an error if removing the member id could lose a file, because no other member is known to have a
// copy. If the member does not respond, it is assumed to have every file.
func (s *Store) CheckRemoval(ctx context.Context, id string) error {
	v, err := s.linearizedView(ctx)
	if err != nil {
		return err
	}
	files := distinctFiles(v)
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
		return others.anyHas(f.SHA256) || (leaving.responded && !leaving.has(f.SHA256))
	})
	switch {
	case len(files) == 0:
		return nil
	case leaving.responded:
		return fmt.Errorf("%s has the only copy of %s among the reachable nodes; wait until the other nodes have fetched them, "+
			"or add --force to lose them", id, formatFileCount(len(files)))
	}
	return fmt.Errorf("%s does not respond, and may have the only copy of %s; start it, or add --force to lose them",
		id, formatFileCount(len(files)))
}

// ownWarning returns a problem with this node's copies that only this node can know, or "". It is sent in the reply to
// opList.
func (s *Store) ownWarning() string {
	if err := *s.repairErr.Load(); err != nil {
		return "it cannot repair an uploaded file: " + err.Error()
	}
	if n := s.disk.countOutdated(); n > 0 {
		return "it has yet to encrypt " + formatFileCount(n) + " with its first key, so keep the old one"
	}
	return ""
}

// Warnings describes what is wrong with the copies on a member, as of the latest count. The warnings for this node also
// include those about the cluster as a whole.
func (s *Store) Warnings(node string) []string {
	h := s.health.Load()
	out := slices.Clone(h.warnings[node])
	if node == s.cfg.NodeID && h.underreplicated > 0 {
		out = append(out, "it finds "+formatFileCount(h.underreplicated)+" on fewer than a majority of the nodes, so don't remove a node now")
	}
	if node == s.cfg.NodeID && h.lost > 0 {
		out = append(out, "it finds no copy of "+formatFileCount(h.lost)+" in use: start the nodes that are down, or upload again")
	}
	return out
}

// RegisterMetrics registers gauges that report the result of the latest count.
func (s *Store) RegisterMetrics(r prometheus.Registerer) error {
	for _, g := range []struct {
		name, help string
		value      func(*health) int64
	}{
		{"ha_dispatcher_uploaded_files", "Distinct uploaded files.", func(h *health) int64 { return int64(h.files) }},
		{"ha_dispatcher_uploaded_bytes", "Total size of the distinct uploaded files.", func(h *health) int64 { return h.bytes }},
		{"ha_dispatcher_uploaded_files_underreplicated", "Uploaded files on some nodes, but on fewer than a majority.",
			func(h *health) int64 { return int64(h.underreplicated) }},
		{"ha_dispatcher_uploaded_files_lost", "Uploaded files in use that no reachable node has.", func(h *health) int64 { return int64(h.lost) }},
	} {
		value := func() float64 { return float64(g.value(s.health.Load())) }
		if err := r.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: g.name, Help: g.help}, value)); err != nil {
			return err
		}
	}
	return nil
}

// formatFileCount returns a phrase such as "2 uploaded files".
func formatFileCount(files int) string { return wording.Count(float64(files), "uploaded file") }
