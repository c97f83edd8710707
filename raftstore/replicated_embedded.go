package raftstore

// ownEmbeddedVersion returns the command set of this node's embedded machine, or 0 if it has none.
func (v *versions) ownEmbeddedVersion() (known uint32) {
	if v.applier.typed != nil {
		known, _ = v.applier.typed.EmbeddedVersions()
	}
	return known
}

// embeddedVersion implements embedded.Host.Version. Once a command set is in the log, a node without it stops there.
func (v *versions) embeddedVersion() uint32 {
	lowest, used := v.applier.typed.EmbeddedVersions()
	if lowest == used {
		return used
	}
	for _, srv := range v.node.Servers() {
		if id := string(srv.ID); id != v.cfg.NodeID {
			m, _ := v.liveness.Member(id)
			lowest = min(lowest, m.Hello.EmbeddedVersion)
		}
	}
	return max(lowest, used)
}
