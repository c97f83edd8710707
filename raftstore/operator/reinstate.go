package operator

import (
	"context"
	"flag"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

func (s *session) reinstate(set *flag.FlagSet) action {
	yes := set.Bool("yes", false, "confirm that this cluster is to replace the other one")
	send := s.change(set, func([]string) request { return request{method: http.MethodPost, path: "/cluster/reinstate"} })
	return func(ctx context.Context, args []string) error {
		if !*yes {
			return nodeadmin.Usagef("this kills the tasks that only the other cluster knows; stop that cluster, and add -yes")
		}
		return send(ctx, args)
	}
}

func (h *handler) reinstate(r *http.Request) (string, error) {
	return "", h.node.Reinstate(r.Context())
}
