package operator

import (
	"flag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

func (s *session) revive(set *flag.FlagSet) action {
	yes := set.Bool("yes", false, "confirm that the recovered cluster is stopped for good")
	return s.offline(set, func(node *nodeadmin.Stopped) error {
		if !*yes {
			return nodeadmin.Usagef("stop the recovered cluster for good, or both will serve; then add -yes")
		}
		return node.Revive(s.out)
	})
}
