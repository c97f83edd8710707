package netns

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Name is the name of this fixture in HA_DISPATCHER_REQUIRE.
const Name = "netns"

// Network is a bridge with its hosts, numbered from 0.
type Network struct {
	bridge string
	prefix string // the prefix of the addresses, for example 10.213.7.
	hosts  int
	blocks atomic.Int32 // counts the calls of Block, to give each its own nftables table
}

const maxHosts = 9

// created counts the networks of this process. Its lock keeps parallel tests from choosing the same addresses.
var created struct {
	sync.Mutex
	count int
}

// Require returns a new network for the rest of the test.
func Require(t fixture.TB, hosts int) *Network {
	t.Helper()
	n := fixture.Require(t, func() (*Network, error) { return New(hosts) })
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("remove the network namespaces: %v", err)
		}
	})
	return n
}

// New creates a network with 1 to 9 hosts. The caller must close it.
func New(hosts int) (*Network, error) {
	if hosts < 1 || hosts > maxHosts {
		return nil, fmt.Errorf("netns: %d hosts: must be 1 to %d", hosts, maxHosts)
	}
	if os.Geteuid() != 0 {
		return nil, unavailable("not root", "run as root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		return nil, unavailable("no ip command", "install iproute2")
	}
	if _, err := exec.LookPath("nft"); err != nil {
		return nil, unavailable("no nft command", "install nftables")
	}
	created.Lock()
	defer created.Unlock()
	created.count++
	// Names of interfaces are limited to 15 bytes.
	n := &Network{bridge: fmt.Sprintf("hd%x-%x", os.Getpid(), created.count), hosts: hosts}
	if err := n.choosePrefix(); err != nil {
		return nil, err
	}
	if err := n.create(); err != nil {
		return nil, errors.Join(unavailable(err.Error(), "allow network namespaces (CAP_NET_ADMIN, CAP_SYS_ADMIN)"), n.Close())
	}
	return n, nil
}

func unavailable(missing, remedy string) error {
	return &fixture.UnavailableError{Name: Name, Missing: missing, Remedy: remedy}
}

// choosePrefix finds a /24 in 10.213.0.0/16 that no interface uses.
func (n *Network) choosePrefix() error {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	for i := range 255 {
		n.prefix = fmt.Sprintf("10.213.%d.", (os.Getpid()+i)%255)
		if !slices.ContainsFunc(addrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), n.prefix) }) {
			return nil
		}
	}
	return errors.New("netns: all of 10.213.0.0/16 is in use")
}

// create sets up the bridge, and for each host a namespace that a veth pair connects to the bridge.
func (n *Network) create() error {
	commands := [][]string{
		{"link", "add", n.bridge, "type", "bridge"},
		{"addr", "add", n.Gateway() + "/24", "dev", n.bridge},
		{"addr", "add", n.Second() + "/24", "dev", n.bridge},
		{"link", "set", n.bridge, "up"},
	}
	for i := range n.hosts {
		ns, outside, inside := n.namespace(i), n.port(i), n.port(i)+"i"
		commands = append(commands, [][]string{
			{"netns", "add", ns},
			{"link", "add", outside, "type", "veth", "peer", "name", inside},
			{"link", "set", inside, "netns", ns},
			{"link", "set", outside, "master", n.bridge, "up"},
			{"-n", ns, "addr", "add", n.Addr(i) + "/24", "dev", inside},
			{"-n", ns, "link", "set", inside, "up"},
			{"-n", ns, "link", "set", "lo", "up"},
		}...)
	}
	for _, c := range commands {
		if err := ip(c...); err != nil {
			return err
		}
	}
	return nil
}

// ip runs the ip command, and includes its output in the error if it fails.
func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// namespace returns the name of host i's network namespace.
func (n *Network) namespace(i int) string { return n.bridge + "-" + strconv.Itoa(i) }

// port returns the name of the bridge's end of host i's veth pair. The host's end has the suffix "i".
func (n *Network) port(i int) string { return n.bridge + "p" + strconv.Itoa(i) }

// Gateway returns the address of this machine in the network.
func (n *Network) Gateway() string { return n.prefix + "1" }

// Prefix returns the network, for example 10.213.7.0/24.
func (n *Network) Prefix() string { return n.prefix + "0/24" }

// Second returns another address of this machine. A host may lose its
// connection to either Gateway or Second, and keep the other.
func (n *Network) Second() string { return n.prefix + "2" }

// Addr returns the address of host i.
func (n *Network) Addr(i int) string { return n.prefix + strconv.Itoa(10+i) }

// Command returns the command prefix that runs a program on host i. The prefix execs the program, so the PID is
// the program's own.
func (n *Network) Command(i int) []string { return []string{"ip", "netns", "exec", n.namespace(i)} }

// Cut silently disconnects host i from the network.
func (n *Network) Cut(i int) error { return ip("link", "set", n.port(i), "down") }

// Reconnect brings the link of host i up again.
func (n *Network) Reconnect(i int) error { return ip("link", "set", n.port(i), "up") }

// unusedMAC is an Ethernet address that no host has, so frames sent to it are lost.
const unusedMAC = "02:00:00:00:00:01"

// DropPackets silently drops all packets from host i to an address of the network.
// Packets in the other direction still arrive.
func (n *Network) DropPackets(i int, addr string) error {
	return ip("-n", n.namespace(i), "neigh", "replace", addr, "lladdr", unusedMAC, "dev", n.port(i)+"i", "nud", "permanent")
}

// Deliver undoes DropPackets.
func (n *Network) Deliver(i int, addr string) error {
	return ip("-n", n.namespace(i), "neigh", "del", addr, "dev", n.port(i)+"i")
}

// Connections selects a host's connections by direction.
type Connections string

// The connections that others opened, and those that the host opened itself.
const (
	Incoming Connections = "input tcp dport"
	Outgoing Connections = "output tcp sport"
)

// Block silently drops the packets that arrive at host i over its incoming connections, or leave it over its
// outgoing ones, until unblock is called. The other connections keep working, as with a firewall that blocks only
// one direction.
func (n *Network) Block(i int, which Connections) (unblock func() error, err error) {
	hook, portMatch, _ := strings.Cut(string(which), " ")
	table := fmt.Sprintf("block%d", n.blocks.Add(1))
	portRange := "< 32768" // the ports of servers; a new namespace uses those above for outgoing connections
	if which == Outgoing {
		portRange = ">= 32768"
	}
	nft := func(rules string) error {
		words := append(n.Command(i), "nft", rules)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("nft %s: %w: %s", rules, err, bytes.TrimSpace(out))
		}
		return nil
	}
	return func() error { return nft("delete table ip " + table) },
		nft(fmt.Sprintf("table ip %s { chain c { type filter hook %s priority 0; %s %s drop; }; }", table, hook, portMatch, portRange))
}

// Close removes the network. Processes in it keep their open connections.
func (n *Network) Close() error {
	var errs []error
	for i := range n.hosts {
		if _, err := net.InterfaceByName(n.port(i)); err == nil {
			errs = append(errs, ip("link", "del", n.port(i)))
		}
		if _, err := os.Stat("/var/run/netns/" + n.namespace(i)); err == nil {
			errs = append(errs, ip("netns", "del", n.namespace(i)))
		}
	}
	if _, err := net.InterfaceByName(n.bridge); err == nil {
		errs = append(errs, ip("link", "del", n.bridge))
	}
	return errors.Join(errs...)
}
