package devcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// A cluster keeps everything in its data directory: the data of each node and of Mesos, their logs under log/, a ready
// file that each process writes once it serves, and dev.json, which tells other programs the addresses.

// Options configure a cluster.
type Options struct {
	Binary  string // path of ha-dispatcher; defaults to the running program
	DataDir string // required; not removed
	Nodes   int    // default 3
	// SpareNodes is the number of additional nodes, which can join once StartNode
	// has started them.
	SpareNodes int
	// Port and WebUIPort are the first node's ports. Each further node adds 10 to both, and every node uses its REST
	// port plus 1 for Raft. 0 selects free ports.
	Port, WebUIPort int

	// MesosURL is the URL of an existing Mesos. If it is empty, an embedded one is started.
	MesosURL   string
	MesosPort  int    // port of the embedded Mesos; 0 selects a free one
	Agents     int    // number of agents of the embedded Mesos; default 2
	Resources  string // each agent's resources, in the syntax of Mesos' flag
	Attributes string // each agent's attributes, in the syntax of Mesos' flag

	Conf           []string // KEY=VALUE for the nodes
	PropertiesFile string   // passed to the nodes as --properties-file
	NodeArgs       []string // additional flags for the nodes
	// CA is the certificate file of the CA that signed the nodes' certificates, if NodeArgs enable HTTPS for the
	// REST port and the web UI.
	CA string
	// TokenFile has the token with which to ask the nodes for their leader, if they require one.
	TokenFile string
	// Place runs node k (starting at 0) on a host other than 127.0.0.1. It returns the host and a command prefix,
	// for example "ip netns exec n1". The embedded Mesos is not reachable from there.
	Place func(k int) (host string, before []string)
	Env   []string // additional environment variables for all processes, as KEY=VALUE
	// AwaitMigration means that the nodes will wait for a migration. Start then
	// returns as soon as they serve; WaitReady can be called later.
	AwaitMigration bool
}

// Cluster is a running cluster. Its methods identify a node by its index in Info.Nodes.
type Cluster struct {
	opts  Options
	mesos *Process   // nil if Mesos is not embedded
	nodes []*Process // including the spare nodes, in the order of info.Nodes
	info  Info
	probe *http.Client // for requests to the nodes

	reserved  []*netutil.Port // the free ports chosen for the nodes, held until Close so that restarts can reuse them
	wroteInfo bool            // dev.json is this cluster's
}

// Info describes how to reach the processes of a cluster. It is the content of dev.json.
type Info struct {
	Mesos MesosInfo  `json:"mesos"`
	Nodes []NodeInfo `json:"nodes"`
}

// MesosInfo describes how to reach Mesos; PID is 0 if it is not embedded.
type MesosInfo struct {
	URL string `json:"url"`
	PID int    `json:"pid"`
}

// NodeInfo describes how to reach a node. REST and WebUI are URLs, and Raft is host:port. PID is 0 until the node has
// been started.
type NodeInfo struct {
	ID    string `json:"id"`
	PID   int    `json:"pid"`
	REST  string `json:"rest"`
	WebUI string `json:"webui"`
	Raft  string `json:"raft"`
}

// Start starts Mesos and the nodes. Unless Options.AwaitMigration is set, it waits until a leader is subscribed to Mesos.
// After an error, nothing is left running.
func Start(ctx context.Context, opts Options) (_ *Cluster, err error) {
	if err := opts.setDefaults(); err != nil {
		return nil, err
	}
	probe, err := newProbeClient(opts.CA)
	if err != nil {
		return nil, err
	}
	c := &Cluster{opts: opts, probe: probe}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	if err := c.startMesos(ctx); err != nil {
		return nil, err
	}
	if err := c.planNodes(); err != nil {
		return nil, err
	}
	for i := range opts.Nodes {
		if err := c.StartNode(i); err != nil {
			return nil, err
		}
	}
	// Wait for the ready files before probing any port. If a node has exited because its port was in use, the program
	// on that port must not be mistaken for the node.
	for i := range opts.Nodes {
		if err := c.WaitServing(ctx, i); err != nil {
			return nil, err
		}
	}
	if !c.opts.AwaitMigration {
		if _, err := c.WaitReady(ctx); err != nil {
			return nil, err
		}
	}
	return c, c.writeInfo()
}

// setDefaults validates o, fills in its defaults, and creates the data directory.
func (o *Options) setDefaults() error {
	if o.DataDir == "" {
		return errors.New("a data directory is required")
	}
	dir, err := filepath.Abs(o.DataDir)
	if err != nil {
		return err
	}
	o.DataDir = dir
	if o.Binary == "" {
		if o.Binary, err = os.Executable(); err != nil {
			return err
		}
	}
	o.Nodes = cmp.Or(o.Nodes, 3)
	o.Agents = cmp.Or(o.Agents, 2)
	if o.Nodes < 1 || o.Nodes+o.SpareNodes > 9 || o.Agents < 1 {
		return fmt.Errorf("%d nodes and %d agents: must be 1 to 9 nodes and at least one agent", o.Nodes, o.Agents)
	}
	return os.MkdirAll(o.DataDir, 0o700)
}

// startMesos starts the embedded Mesos and waits until it serves, unless Options.MesosURL names an existing one.
func (c *Cluster) startMesos(ctx context.Context) error {
	if c.opts.MesosURL != "" {
		c.info.Mesos.URL = c.opts.MesosURL
		return nil
	}
	readyPath := c.ReadyFile("mesos")
	os.Remove(readyPath) // an earlier run may have left one
	args := []string{
		c.opts.Binary, "mesos", "--host", "127.0.0.1", "--port", strconv.Itoa(c.opts.MesosPort),
		"--agents", strconv.Itoa(c.opts.Agents), "--work-dir", filepath.Join(c.opts.DataDir, "mesos"), "--ready-file", readyPath,
	}
	if c.opts.Resources != "" {
		args = append(args, "--resources", c.opts.Resources)
	}
	if c.opts.Attributes != "" {
		args = append(args, "--attributes", c.opts.Attributes)
	}
	c.mesos = c.newProcess("mesos", args)
	if err := c.mesos.Start(); err != nil {
		return err
	}
	if err := c.awaitReadyFile(ctx, c.mesos, &c.info.Mesos); err != nil {
		return err
	}
	c.info.Mesos.PID = c.mesos.PID()
	return nil
}

// ReadyFile returns the path of the file that the named process writes once it serves.
func (c *Cluster) ReadyFile(name string) string {
	return filepath.Join(c.opts.DataDir, name+".json")
}

// awaitReadyFile waits until p has written its ready file, and decodes the file's JSON into the given value. If
// p exits first or ctx is done, the error quotes the end of p's log.
func (c *Cluster) awaitReadyFile(ctx context.Context, p *Process, into any) error {
	var raw []byte
	err := p.Await(ctx, 2*time.Millisecond, func() bool {
		var readErr error
		raw, readErr = os.ReadFile(c.ReadyFile(p.Name))
		return readErr == nil
	})
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, into)
}

// newProcess prepares one of the cluster's processes.
func (c *Cluster) newProcess(name string, args []string) *Process {
	return &Process{Name: name, Args: args, Env: append(os.Environ(), c.opts.Env...), LogPath: c.LogFile(name), TailLines: 8}
}

// planNodes chooses the addresses of all nodes and builds their command lines, but starts nothing. Every initial voter
// is told the addresses of all others, so the addresses must be known before the first one starts.
func (c *Cluster) planNodes() error {
	var peers []string
	var allPorts []nodePorts
	scheme := "http://"
	if c.opts.CA != "" {
		scheme = "https://"
	}
	for k := range c.opts.Nodes + c.opts.SpareNodes {
		ports, err := c.ports(k)
		if err != nil {
			return err
		}
		allPorts = append(allPorts, ports)
		host, _ := c.place(k)
		id := fmt.Sprintf("n%d", k+1)
		c.info.Nodes = append(c.info.Nodes, NodeInfo{
			ID:    id,
			REST:  scheme + net.JoinHostPort(host, ports.rest),
			WebUI: scheme + net.JoinHostPort(host, ports.webUI),
			Raft:  net.JoinHostPort(host, ports.raft),
		})
		peers = append(peers, id+"="+net.JoinHostPort(host, ports.raft))
	}
	initialVoters := strings.Join(peers[:c.opts.Nodes], ",")
	master := strings.TrimPrefix(strings.TrimPrefix(c.info.Mesos.URL, "http://"), "mesos://")
	for k, n := range c.info.Nodes {
		host, prefix := c.place(k)
		peerList := initialVoters
		if k >= c.opts.Nodes {
			peerList = "none" // a spare node waits to be added
		}
		args := append(slices.Clone(prefix), []string{
			c.opts.Binary, "serve", "--node-id", n.ID, "--data-dir", filepath.Join(c.opts.DataDir, n.ID),
			"--host", strings.TrimSuffix(net.JoinHostPort(host, ""), ":"), "--port", allPorts[k].rest, "--webui-port", allPorts[k].webUI,
			"--master", "mesos://" + master, "--peers", peerList, "--raft-addr", n.Raft, "--ready-file", c.ReadyFile(n.ID),
		}...)
		for _, kv := range c.opts.Conf {
			args = append(args, "--conf", kv)
		}
		if c.opts.PropertiesFile != "" {
			args = append(args, "--properties-file", c.opts.PropertiesFile)
		}
		args = append(args, c.opts.NodeArgs...)
		c.nodes = append(c.nodes, c.newProcess(n.ID, args))
	}
	return nil
}

// place returns the host of node k and its command prefix.
func (c *Cluster) place(k int) (host string, prefix []string) {
	if c.opts.Place == nil {
		return "127.0.0.1", nil
	}
	return c.opts.Place(k)
}

// nodePorts are the ports of one node.
type nodePorts struct{ rest, webUI, raft string }

// ports returns the ports of node k. It reserves free ports for those that the options leave open.
func (c *Cluster) ports(k int) (nodePorts, error) {
	var out nodePorts
	if c.opts.Port != 0 {
		out.rest = strconv.Itoa(c.opts.Port + 10*k)
		out.raft = strconv.Itoa(c.opts.Port + 10*k + 1)
	}
	if c.opts.WebUIPort != 0 {
		out.webUI = strconv.Itoa(c.opts.WebUIPort + 10*k)
	}
	for _, field := range []*string{&out.rest, &out.webUI, &out.raft} {
		if *field != "" {
			continue
		}
		p, err := netutil.ReservePort()
		if err != nil {
			return out, err
		}
		c.reserved = append(c.reserved, p)
		*field = p.String()
	}
	return out, nil
}

// Info returns the addresses and process IDs of the cluster.
func (c *Cluster) Info() Info { return c.info }

// LogFile returns the log file of a node or of "mesos".
func (c *Cluster) LogFile(name string) string {
	return filepath.Join(c.opts.DataDir, "log", name+".log")
}

// Close stops all nodes concurrently, and then Mesos with its tasks. Each process gets 15 seconds to shut down before
// it is killed. The data directory remains.
func (c *Cluster) Close() {
	var stopping sync.WaitGroup
	for _, p := range c.nodes {
		stopping.Go(func() { p.Stop(15 * time.Second) })
	}
	stopping.Wait()
	if c.mesos != nil {
		c.mesos.Stop(15 * time.Second)
	}
	for _, p := range c.reserved {
		p.Release()
	}
	if c.wroteInfo { // otherwise, the file may be that of another cluster, which still runs in this directory
		os.Remove(c.infoFile())
	}
}

func (c *Cluster) infoFile() string { return filepath.Join(c.opts.DataDir, "dev.json") }

// writeInfo replaces dev.json atomically, so that a reader never sees a part of it.
func (c *Cluster) writeInfo() error {
	raw, err := json.MarshalIndent(c.info, "", "  ")
	if err != nil {
		return err
	}
	c.wroteInfo = true
	return durable.WriteFile(c.infoFile(), append(raw, '\n'), 0o600)
}
