package raftstore

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// foundersWait is how long a new cluster waits for the remaining founders once a majority can vote.
const foundersWait = 5 * time.Second

// maintainEvery is how often the leader rechecks a pending promotion or demotion.
const maintainEvery = 50 * time.Millisecond

// maintainMembers runs while this node is the leader. It keeps the metadata up to date, demotes members that
// have lost data, and promotes those that have caught up.
func (s *Store) maintainMembers(ep *epoch) {
	t := maintainer{Store: s, since: time.Now(), targets: make(map[string]uint64), doubtful: make(map[string]bool)}
	for ep.ctx.Err() == nil {
		_, _, changed := s.leadership.watch()
		again, err := t.maintainOnce(ep.ctx)
		if err != nil && ep.ctx.Err() == nil {
			s.log.Warn("raftstore: could not update the membership; retrying", "error", err)
			again = true
		}
		var tick <-chan time.Time
		if again {
			tick = time.After(maintainEvery)
		}
		select {
		case <-ep.ctx.Done():
		case <-changed:
		case <-tick:
		}
	}
}

type maintainer struct {
	*Store
	since   time.Time
	targets map[string]uint64 // index that each non-voter must reach: our applied index when it was first seen
	// doubtful lists the members whose demotion may not be committed yet, because raft shows a configuration
	// change before it commits. Demotions by earlier leaders are known to be committed.
	doubtful map[string]bool
}

// maintainOnce makes one pass over the members. again reports whether work remains.
func (s *maintainer) maintainOnce(ctx context.Context) (again bool, err error) {
	if err := s.updateMetadata(ctx); err != nil {
		return true, err
	}
	c := s.fsm.metadata.Load()
	if c == nil {
		return true, nil // a member may be upgraded in the meantime
	}
	again = c.Founders > 0
	s.mux.expel(func(id string) bool { _, member := s.server(id); return !member })
	for _, srv := range s.servers() {
		if string(srv.ID) == s.cfg.NodeID {
			continue
		}
		left, e := s.maintainMember(ctx, c, srv)
		again, err = again || left, errors.Join(err, e)
	}
	return again, err
}

func (s *maintainer) maintainMember(ctx context.Context, c *metadata, srv raft.Server) (again bool, err error) {
	p := Peer{string(srv.ID), string(srv.Address)}
	votes, should := srv.Suffrage == raft.Voter, c.votes(p.ID)
	known, _ := s.mesh.get(p.ID)
	if votes && should && !known.hello.Forgot {
		return false, nil
	}
	h, err := s.ask(ctx, p) // the last hello may be outdated
	if err != nil {
		return true, nil // it is down; the mesh reports that
	}
	switch {
	case votes && (h.Forgot || !should), s.doubtful[p.ID]:
		if h.Forgot {
			s.log.Warn("raftstore: a member has lost data; demoting it until it has caught up", "member", p.ID)
		}
		s.doubtful[p.ID] = true
		return true, s.changeUnlessChanged(c, srv, func() error {
			err := s.await(ctx, s.raft.DemoteVoter(srv.ID, 0, s.changeLimit(ctx)))
			s.doubtful[p.ID] = err != nil
			return err
		})
	case h.Forgot:
		_, err := s.peers.call(ctx, p, "Admit", request{Cluster: c.Cluster, Version: c.Version})
		return true, err
	case !should:
		return false, nil
	}
	if s.targets[p.ID] == 0 {
		s.targets[p.ID] = max(s.AppliedIndex(), 1)
	}
	if h.Applied >= s.targets[p.ID] {
		delete(s.targets, p.ID)
		return true, s.changeUnlessChanged(c, srv, func() error {
			s.log.Info("raftstore: a member has caught up; promoting it to voter", "member", p.ID)
			return s.await(ctx, s.raft.AddVoter(srv.ID, srv.Address, 0, s.changeLimit(ctx)))
		})
	}
	return true, nil
}

// changeUnlessChanged runs change, unless the metadata c or the member's entry was, on which the decision was
// based, has changed since.
func (s *maintainer) changeUnlessChanged(c *metadata, was raft.Server, change func() error) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if now, _ := s.server(string(was.ID)); now != was || s.fsm.metadata.Load() != c {
		return nil // the next pass decides again
	}
	return change()
}

// updateMetadata commits new metadata if the current metadata is out of date.
func (s *maintainer) updateMetadata(ctx context.Context) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	now := s.fsm.metadata.Load()
	next, ok := s.nextMetadata(now)
	if !ok || now != nil && next.equal(now) {
		return nil
	}
	_, err := s.commit(ctx, next.log())
	return err
}

// nextMetadata returns the desired metadata, or false if the cluster can't have any yet.
func (s *maintainer) nextMetadata(now *metadata) (*metadata, bool) {
	version, all := s.cfg.Version, true // the lowest version, if all members are known
	for _, srv := range s.servers() {
		if string(srv.ID) == s.cfg.NodeID {
			continue
		}
		m, _ := s.mesh.get(string(srv.ID))
		if m.hello.Protocol < protocolVersion {
			all = false
			continue
		}
		version = min(version, m.hello.Version)
	}
	var next metadata
	switch own := s.dir.info().Cluster; {
	case now != nil:
		next = *now
	case own != "": // founded by this node
		next = metadata{Cluster: own, Version: s.cfg.Version, Founders: len(s.cfg.Peers)}
	case all:
		next = metadata{Cluster: newClusterID(), Version: version}
	default:
		return nil, false
	}
	if all {
		next.Version = max(next.Version, version)
	}
	// A majority is enough to lose nothing. But all nodes were up a moment ago, and
	// if all of them vote, the cluster survives the loss of one from the first
	// command on.
	if n := len(s.voters()); next.Founders > 0 &&
		(n >= next.Founders && s.informed() || n > next.Founders/2 && time.Since(s.since) > foundersWait) {
		next.Founders = 0
	}
	return &next, true
}

// informed reports whether every voter's log has the current configuration. raft rejects a candidate that is
// a non-voter in the recipient's configuration, so if the leader died now, a voter with an old one could
// block the next election.
func (s *maintainer) informed() bool {
	last, informed := s.raft.LastIndex(), 1
	for _, at := range s.positions("") {
		if at.Index >= last {
			informed++
		}
	}
	return informed >= len(s.voters())
}
