package nodeadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
)

// Response is one server's response to Choose.
type Response struct {
	View
	Server string
	Status Status
	absent error // the failures of the servers that have not responded
}

// ServersOf returns the servers that have given these responses, in the same order, if they name the same cluster as the first.
// Choose tolerates others while they are Outside, but one that is only catching up would pass a request to its own leader.
func ServersOf(responses []Response) (servers []string) {
	for _, r := range responses {
		if r.Cluster == responses[0].Cluster {
			servers = append(servers, r.Server)
		}
	}
	return servers
}

// CheckServes returns an error with console.ExitUnavailable unless the server can execute a request. The error also lists the
// servers that have not responded, which are the likely cause.
func (r Response) CheckServes() error {
	if r.CanServe() {
		return nil
	}
	reason := console.Plain(fmt.Sprintf("%s cannot serve: %s", cmp.Or(r.Node, r.Server), cmp.Or(r.Outside, r.NotReady)))
	return console.WithExitCode(console.ExitUnavailable, errors.Join(errors.New(reason), r.absent))
}

// stragglerTimeout is how long Choose waits for the other servers once one has responded that it can serve.
const stragglerTimeout = time.Second

// Choose asks all servers concurrently, and returns their responses, if any. They are sorted so that the best
// suited server comes first, although even that one may be unable to serve. Choose fails if the servers belong to
// different clusters, whether or not those can serve, because a command could then reach the wrong one.
//
// failures has the error of each server, in the order of servers, and nil for those that have responded.
func Choose(
	ctx context.Context, servers []string, ask func(context.Context, string) (Status, error),
) (responses []Response, failures []error, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	startTimeout := sync.OnceFunc(func() { time.AfterFunc(stragglerTimeout, cancel) })
	responses, failures = make([]Response, len(servers)), make([]error, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		wg.Go(func() {
			status, err := ask(ctx, server)
			if err != nil {
				failures[i] = err
				return
			}
			responses[i] = Response{View: status.View(), Server: server, Status: status}
			if responses[i].CanServe() {
				startTimeout()
			}
		})
	}
	wg.Wait()
	responses = slices.DeleteFunc(responses, func(a Response) bool { return a.Server == "" })
	if err := checkOneCluster(responses); err != nil {
		return nil, failures, err
	}
	for i := range responses {
		responses[i].absent = errors.Join(failures...)
	}
	slices.SortStableFunc(responses, func(a, b Response) int { return b.rank() - a.rank() })
	return responses, failures, nil
}

// rank says how well the server is suited to a request; higher is better. Among the servers that can serve, it prefers
// voters. Among the others, it prefers members of a cluster.
func (v View) rank() int {
	switch own, _ := v.member(v.Node); {
	case v.CanServe() && own.Voter:
		return 3
	case v.CanServe():
		return 2
	case v.Outside == "":
		return 1
	}
	return 0
}

// checkOneCluster returns an error if the responses name more than one cluster. It ignores nodes that wait to be added
// or were removed, because they execute no requests.
func checkOneCluster(responses []Response) error {
	var first Response
	for _, a := range responses {
		switch {
		case a.Cluster == "", a.Outside != "":
		case first.Cluster == "":
			first = a
		case a.Cluster != first.Cluster:
			return fmt.Errorf("the servers belong to different clusters: %s, and %s; name only the servers of one. "+
				"If they should be one cluster, back up both, and decide which to keep; "+
				"then end the other's drivers or tasks, stop its nodes, move their data directories away, and add them as new nodes",
				first.describe(), a.describe())
		}
	}
	return nil
}

// describe names the server, its cluster and the members, for an error message.
func (r Response) describe() string {
	ids := make([]string, len(r.Members))
	for i, m := range r.Members {
		ids[i] = m.ID
	}
	return fmt.Sprintf("%s is in %q with the members %q", r.Server, r.Cluster, ids)
}
