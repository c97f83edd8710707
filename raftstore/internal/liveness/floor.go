package liveness

import (
	"context"
	"errors"
	"fmt"
	"net/rpc"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A node works only with peers that run the last release or a later one. The floor is checked with each hello. A peer below it
// counts as down, gets no entries or calls, and may not connect.

// Floor is what a node requires of its peers.
type Floor struct {
	CommandSet uint32 // the oldest that the machine writes, or 0 if its versions are not command sets
	NamesBuild bool   // this node is a Replicated, which names its build in its hello
	InFormat1  bool   // this node is a Replicated that knows of no switch to data format 2
	Upgraded   bool   // this node has stored data with this release, so its cluster is above the floor
}

// Refusal returns the error for the node id. reason completes a sentence about that node. The text must fit into the response to a
// preamble.
func (f Floor) Refusal(id, reason string) error {
	remedy := "finish the upgrade of all nodes on 0.9.0 first; or save a backup, stop all nodes, and upgrade them at once"
	if f.Upgraded {
		remedy = "upgrade it"
	}
	return fmt.Errorf("%w: %s %s; %s", errs.ErrPeerTooOld, id, reason, remedy)
}

// check returns errs.ErrPeerTooOld if the node at addr, which has sent h, is below the floor.
func (f Floor) check(ctx context.Context, mux *network.Mux, addr string, h Hello) error {
	switch {
	case h.ConfiguredVersion() < f.CommandSet:
		return f.Refusal(h.ID, fmt.Sprintf("has command set %d, by its release or a hold, but needs %d", h.ConfiguredVersion(), f.CommandSet))
	case f.NamesBuild && h.Build == "":
		return f.Refusal(h.ID, "does not run Replicate of release 0.9.0 or later")
	case h.Release > 0:
	case f.InFormat1 && !h.LostData && h.Formats.Active < format.DataFormat2:
		return fmt.Errorf("%w: %s still writes data format 1; save a backup, stop all nodes, and upgrade them at once, with unchanged types",
			errs.ErrPeerTooOld, h.ID)
	case !f.NamesBuild && f.CommandSet == 0: // the hello of such a program is the same since release 0.7.0
		err := callStopping(ctx, mux, addr)
		if errors.As(err, new(rpc.ServerError)) {
			return f.Refusal(h.ID, "runs a release of the library before 0.9.0")
		}
		return err
	}
	return nil
}

// callStopping calls a method that only release 0.9.0 has. It has no effect unless the node is a Replicated.
func callStopping(ctx context.Context, mux *network.Mux, addr string) error {
	conn, err := mux.Dial(ctx, network.KindRPC, addr, "") // with its ID, an earlier refusal would prevent the call
	if err != nil {
		return err
	}
	client := rpc.NewClient(conn)
	defer client.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return client.Call("Store.Stopping", &peerrpc.Request{}, &peerrpc.Reply{})
}

// Refusal returns errs.ErrPeerTooOld if the latest hello of the member id was below the floor.
func (m *Monitor) Refusal(id string) error {
	member, _ := m.Member(id)
	return member.refusal
}

// CheckTarget implements network.Handlers.CheckTarget. It probes a member that is not connected, which may have returned with
// another release.
func (m *Monitor) CheckTarget(ctx context.Context, id, addr string) error {
	if member, _ := m.Member(id); member.Up {
		return nil
	}
	_, err := m.Probe(ctx, raftnode.Peer{ID: id, Addr: addr})
	return err
}
