package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file connects the subcommands of 'cluster' to the servers.

// connect returns a nodeadmin.Command for the servers that the flags name. It sends no request yet.
func connect(cf *cli.ClientFlags) (nodeadmin.Command, error) {
	cfg, err := cf.Config()
	if err == nil {
		_, err = cli.NewClient(cfg) // only to check all addresses
	}
	return nodeadmin.Command{
		Client: nodeadmin.Client{Protocol: protocol{cfg}, Servers: cfg.Servers, Wait: cfg.RetryFor, IsHopeless: isMisdirected},
		Out:    os.Stdout, Messages: os.Stderr, JSON: cf.JSON, RepairAdvice: wording.StateDiffersAdvice,
	}, err
}

// isMisdirected reports whether err shows that the flags don't fit the server.
func isMisdirected(err error) bool {
	lookup, failed := errors.AsType[*net.DNSError](err)
	return (failed && lookup.IsNotFound) || httpclient.IsMisdirected(err)
}

// connectToOneCluster is like connect, for a command with several requests that must all reach the same cluster. Of several servers,
// it keeps those that respond, with the best first. It fails if they belong to different clusters, as they can after a recovery.
// It waits until the responses pass check, which may be nil.
func connectToOneCluster(ctx context.Context, cf *cli.ClientFlags, check func([]nodeadmin.Response) error) (nodeadmin.Command, error) {
	conn, err := connect(cf)
	if err != nil || len(conn.Servers) == 1 {
		return conn, err
	}
	responses, err := conn.Await(ctx, check)
	conn.Servers = nodeadmin.ServersOf(responses)
	return conn, err
}

// withClient is like cli.WithClient, for the calls that only the dispatcher has. conn must come from connectToOneCluster.
func withClient(conn nodeadmin.Command, do func(*client.Client) error) error {
	cfg := conn.Protocol.(protocol).Config
	cfg.Servers = conn.Servers
	return cli.WithConfig(cfg, do)
}

// clusterCommand is like cli.ClientCommand, but uses withClient.
func clusterCommand(use, short string, args cobra.PositionalArgs, do cli.Action) *cobra.Command {
	var cf cli.ClientFlags
	c := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(c *cobra.Command, args []string) error {
			conn, err := connectToOneCluster(c.Context(), &cf, nil)
			if err != nil {
				return err
			}
			return withClient(conn, func(cl *client.Client) error { return do(c.Context(), cl, args, cf.JSON) })
		},
	}
	cf.Register(c)
	return c
}

// protocol is the nodeadmin.Protocol of the dispatcher's nodes.
type protocol struct{ client.Config }

// FetchStatus implements nodeadmin.Protocol.
func (p protocol) FetchStatus(ctx context.Context, server string) (st nodeadmin.Status, err error) {
	var outage error // without the words of client.ErrUnavailable, which would be repeated for each server
	p.Servers, p.RetryFor = []string{server}, -1
	p.KeepTrying = func(err error) bool {
		outage = cli.WithExitCode(cli.ExitUnavailable, err)
		return false
	}
	err = cli.WithConfig(p.Config, func(cl *client.Client) error {
		cluster, err := cl.Cluster(ctx)
		st = (*status)(cluster)
		return cmp.Or(outage, err)
	})
	return st, err
}

// Send implements nodeadmin.Protocol.
func (p protocol) Send(ctx context.Context, servers []string, op *nodeadmin.Operation, r nodeadmin.Request) (response []byte, err error) {
	p.Servers = servers
	if op != nodeadmin.Restore { // a restore needs a voter, and behind a proxy it may take several attempts to reach one
		p.RetryFor = -1
	}
	err = cli.WithConfig(p.Config, func(cl *client.Client) (err error) {
		switch {
		case op == nodeadmin.Backup && r.WithFiles:
			err = cl.SaveSnapshotWithFiles(ctx, r.Out)
		case op == nodeadmin.Backup:
			err = cl.SaveSnapshot(ctx, r.Out)
		case op == nodeadmin.Restore:
			archive, openErr := r.Archive()
			if openErr != nil {
				return openErr
			}
			if r.AllowUnpaused {
				return cl.RestoreAllowingUnpaused(ctx, archive)
			}
			err = cl.RestoreSnapshot(ctx, archive)
		default:
			response, err = cl.Administer(ctx, op.Name, op.ReadOnly, node.ChangeOf(op, r))
		}
		return err
	})
	return response, err
}

// ReadStatus implements nodeadmin.Protocol.
func (protocol) ReadStatus(response []byte) (nodeadmin.Status, error) {
	st := new(status)
	return st, json.Unmarshal(response, st)
}

// ReadVerification implements nodeadmin.Protocol.
func (protocol) ReadVerification(response []byte) (raftstore.Verification, error) {
	var v struct { // an api.Verification, whose nodes have the fields of the library's members
		Index uint64
		Nodes []raftstore.MemberChecksum
	}
	err := json.Unmarshal(response, &v)
	return raftstore.Verification{Index: v.Index, Members: v.Nodes}, err
}
