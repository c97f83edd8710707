package operator

import (
	"context"
	"flag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

func (s *session) repair(set *flag.FlagSet) action {
	dataDir := set.String("data-dir", "", "data `directory` of the stopped node")
	return func(_ context.Context, args []string) error {
		if err := required("data-dir", *dataDir); err != nil {
			return err
		}
		return nodeadmin.Repair(s.out, s.messages, *dataDir, args[0])
	}
}
