package raftstore

import (
	"fmt"
)

// minVersion returns the command version that all members support. It reads node.json rather than the
// metadata, which a node that has just started may not have applied yet. While any member runs a release
// without metadata, it returns the lowest version that the members report.
func (m *membership) minVersion() uint32 {
	info := m.dir.info()
	if info.Version > 0 || info.Cluster != "" {
		return max(info.Version, 1)
	}
	lowest, early := m.cfg.Version, false
	for _, srv := range m.servers() {
		if id := string(srv.ID); id != m.id {
			st, _ := m.mesh.get(id)
			lowest, early = min(lowest, st.hello.Version), early || st.hello.Protocol < protocolVersion
		}
	}
	if !early {
		return 1
	}
	return max(lowest, 1)
}

// adopt records committed metadata in node.json. If it fails, the node must stop.
func (m *membership) adopt(c *metadata) error {
	if c.Version > m.cfg.Version {
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", xErrTooOld, c.Version, m.cfg.Version)
	}
	// After a restart, the log may begin with metadata older than node.json.
	if err := m.dir.update(func(info *nodeMeta) { info.Cluster, info.Version = c.Cluster, max(info.Version, c.Version) }); err != nil {
		return err
	}
	m.leadership.wake()
	return nil
}
