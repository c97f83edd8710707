package raftstore

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

type (
	nodeHandle = inside.Handle[inside.Node]
	kindHandle = inside.Handle[typed.Kind]
)

func (r *replicated) handle() nodeHandle {
	return inside.Wrap(&inside.Node{
		Logger: r.log, Registerer: r.cfg.Registerer, ID: r.cfg.NodeID, Kinds: r.machine.program.Kinds,
		SupportsKeys: r.cfg.Version >= firstFeatureVersion, HasTopics: hasTopics(r.machine.program), LatestKeyMark: r.machine.LatestKeyMark,
		Cluster: func() string {
			if c := r.applier.metadata.Load(); c != nil {
				return c.Cluster
			}
			return ""
		},
		IndexOffset: func() uint64 { return r.applier.metadata.Load().Offset().Add },
		Do: func(ctx context.Context, key string, command any) (any, error) {
			if err := r.awaitKeys(ctx); err != nil {
				return nil, err
			}
			c := &oneCommand[Command, any]{command: command.(Command)}
			r.execute(ctx, c, 1, key)
			return c.Result, c.Err
		},
		CausesOf: func(err any) []string {
			if causes := err.(*CommandError).causes; causes != nil {
				return *causes
			}
			return nil
		},
	})
}
