package upload

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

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
