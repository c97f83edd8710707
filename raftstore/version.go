package raftstore

import (
	"fmt"
)

// minVersion returns the command version that all members support. It reads node.json rather than the
// metadata, which a node that has just started may not have applied yet. While any member runs a release
// without metadata, it returns the lowest version that the members report.
func (s *Store) minVersion() uint32 {
	info := s.dir.info()
	if info.Version > 0 || info.Cluster != "" {
		return max(info.Version, 1)
	}
	lowest, early := s.cfg.Version, false
	for _, srv := range s.servers() {
		if id := string(srv.ID); id != s.cfg.NodeID {
			st, _ := s.mesh.get(id)
			lowest, early = min(lowest, st.hello.Version), early || st.hello.Protocol < protocolVersion
		}
	}
	if !early {
		return 1
	}
	return max(lowest, 1)
}

// onMetadata is called on the Apply goroutine whenever metadata is committed.
func (s *Store) onMetadata(c *metadata) {
	if c.Version > s.cfg.Version {
		s.stop(fmt.Errorf("%w: it needs command version %d, but this release has %d", ErrTooOld, c.Version, s.cfg.Version))
	}
	// After a restart, the log may begin with metadata older than node.json.
	if err := s.dir.update(func(m *nodeMeta) { m.Cluster, m.Version = c.Cluster, max(m.Version, c.Version) }); err != nil {
		s.stop(err)
	}
	s.checksums.Store(true)
	s.leadership.wake()
}
