package operator

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// status is one node's view of the cluster, as GET /cluster/status returns it.
type status struct {
	Node    string         `json:"node"`
	Cluster string         `json:"cluster"`
	Role    raftstore.Role `json:"role"`
	Leader  string         `json:"leader"`
	// NotReady is why this node cannot serve, or empty.
	NotReady   string   `json:"notReady,omitempty"`
	Term       uint64   `json:"term"`
	Applied    uint64   `json:"applied"`
	MinVersion uint32   `json:"minVersion"`
	Members    []member `json:"members"`
}

type member struct {
	ID          string    `json:"id"`
	Address     string    `json:"address"`
	Voter       bool      `json:"voter"`
	Healthy     bool      `json:"healthy"`
	Version     uint32    `json:"version"`
	LastContact time.Time `json:"lastContact,omitzero"`
	Problem     string    `json:"problem,omitempty"`
}

// readyLimit is how long a node may take to prove that it is up to date.
const readyLimit = 2 * time.Second

// checkReady returns an error unless a node reaches a leader with a majority, and has applied all that was acknowledged.
func checkReady(ctx context.Context, node *raftstore.Store) error {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	_, err := node.Linearize(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("it has not caught up with a leader within %v", readyLimit)
	}
	return err
}

func statusOf(ctx context.Context, node *raftstore.Store) status {
	notReady := checkReady(ctx, node)
	st := node.Status()
	out := status{
		Node: st.NodeID, Cluster: st.Cluster, Role: st.Role, Leader: st.LeaderID,
		Term: st.Term, Applied: st.Applied, MinVersion: st.MinVersion, Members: membersOf(st),
	}
	if notReady != nil {
		out.NotReady = cmp.Or(st.Waiting, notReady.Error())
	}
	return out
}

func membersOf(st raftstore.Status) []member {
	members := make([]member, 0, len(st.Members))
	for _, m := range st.Members {
		if !m.Healthy && m.Problem == "" {
			m.Problem = "it does not respond"
		}
		members = append(members, member{m.ID, m.Addr, m.Voter, m.Healthy, m.Version, m.LastContact, m.Problem})
	}
	return members
}

func (s *status) addOwnProblem(problem string) {
	if own := s.own(); own != nil {
		own.Problem = strings.TrimPrefix(own.Problem+"; "+problem, "; ")
	}
}

// addProblemOf adds what only another node knows about itself, such as that it cannot read its token file.
func (s *status) addProblemOf(other *status) {
	own := other.own()
	i := slices.IndexFunc(s.Members, func(m member) bool { return m.ID == other.Node })
	if own != nil && i >= 0 && s.Members[i].Problem == "" {
		s.Members[i].Problem = own.Problem
	}
}

// describe names the node and its cluster.
func (s *status) describe() string {
	ids := make([]string, len(s.Members))
	for i, m := range s.Members {
		ids[i] = m.ID
	}
	return printable(fmt.Sprintf("%s is in %s with the members %v", s.Node, s.Cluster, ids))
}

// own returns the member whose view this is, or nil if the node is none.
func (s *status) own() *member {
	if i := slices.IndexFunc(s.Members, func(m member) bool { return m.ID == s.Node }); i >= 0 {
		return &s.Members[i]
	}
	return nil
}

// rank says how well the node is suited to serve a request. Higher is better.
func (s *status) rank() int {
	switch own := s.own(); {
	case s.NotReady == "" && own != nil && own.Voter:
		return 3
	case s.NotReady == "":
		return 2
	case s.Role != raftstore.Stopped && s.Cluster != "":
		return 1
	}
	return 0
}

// check returns an error with the exit code for a cluster that is not entirely well.
func (s *status) check() error {
	if s.NotReady != "" {
		return exitError{exitUnavailable, fmt.Errorf("%s cannot serve: %s", s.Node, s.NotReady)}
	}
	for _, m := range s.Members {
		if m.Problem != "" {
			return fmt.Errorf("%s has a problem: %s", m.ID, m.Problem)
		}
	}
	return nil
}

// print writes a table with tabs between its columns.
func (s *status) print(w io.Writer) {
	fmt.Fprintln(w, "ID\tROLE\tHEALTHY\tADDRESS\tVERSION\tPROBLEM")
	for _, m := range s.Members {
		role := "follower"
		switch {
		case m.ID == s.Leader:
			role = "leader"
		case !m.Voter:
			role = "non-voter"
		}
		fmt.Fprintf(w, "%s\t%s\t%t\t%s\t%d\t%s\n", m.ID, role, m.Healthy, m.Address, m.Version, printable(m.Problem))
	}
}
