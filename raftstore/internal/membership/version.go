package membership

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// MinVersion returns the command version that all members support. It reads node.json rather than the
// metadata, which a node that has just started may not have applied yet. While any member runs a release
// without metadata, it returns the lowest version that the members report.
func (m *Manager) MinVersion() uint32 {
	info := m.dir.Info()
	if info.Version > 0 || info.Cluster != "" {
		return max(info.Version, 1)
	}
	lowest, early := m.cfg.Version, false
	for _, srv := range m.node.Servers() {
		if id := string(srv.ID); id != m.node.ID {
			st, _ := m.monitor.Member(id)
			lowest, early = min(lowest, st.Hello.Version), early || st.Hello.Protocol < network.ProtocolVersion
		}
	}
	if !early {
		return 1
	}
	return max(lowest, 1)
}

// PersistMetadata records committed metadata in node.json. If it fails, the node must stop.
func (m *Manager) PersistMetadata(c *format.Metadata) error {
	if c.Version > m.cfg.Version {
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", errs.ErrTooOld, c.Version, m.cfg.Version)
	}
	// After a restart, the log may begin with metadata older than node.json.
	err := m.dir.Update(func(info *storage.NodeInfo) {
		info.Cluster, info.Version = c.Cluster, max(info.Version, c.Version)
		info.RaiseDataFormat(c.DataFormat)
	})
	if err != nil {
		return err
	}
	m.node.Leadership.Notify()
	return nil
}
