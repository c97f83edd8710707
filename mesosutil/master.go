package mesosutil

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
)

const (
	masterDefaultPort    = "5050" // Mesos' own default
	zooKeeperDefaultPort = "2181"
	maxMasterURLLength   = 4096
	maxMasterHosts       = 64
)

// Master names the Mesos masters: either a list, or the ZooKeeper ensemble in
// which they elect their leader. Use ParseMaster to create one.
type Master struct {
	// ZooKeeper is true if Hosts are ZooKeeper servers rather than masters.
	ZooKeeper bool
	// Scheme is "http" or "https" if the URL specified it, otherwise "".
	Scheme string
	// Hosts are host:port pairs in the given order, without duplicates.
	Hosts []string
	// Path is the znode of the election, for example "/mesos"; ZooKeeper only.
	Path string

	auth string // user:password of a ZooKeeper URL
}

var _ slog.LogValuer = Master{}

// ParseMaster parses a Mesos master in the notations of Spark and Mesos:
//
//	host[:port][,host[:port]…]            port defaults to 5050
//	http://… or https://…                 the same, with the scheme to use
//	zk://[user:password@]host[:port][,…]/path   port defaults to 2181
//
// Each may start with "mesos://", as in mesos://zk://a,b,c/mesos. Errors wrap
// ErrMasterURL and name the wrong part.
func ParseMaster(rawURL string) (Master, error) {
	if len(rawURL) > maxMasterURLLength {
		return Master{}, fmt.Errorf("%w: %d bytes long, at most %d are allowed", ErrMasterURL, len(rawURL), maxMasterURLLength)
	}
	rest := strings.TrimPrefix(strings.TrimSpace(rawURL), "mesos://")
	m := Master{}
	scheme, after, found := strings.Cut(rest, "://")
	switch {
	case !found, strings.Contains(scheme, ":"): // in the second case, "://" may be part of a password
	case scheme == "zk":
		m.ZooKeeper, rest = true, after
	case scheme == "http", scheme == "https":
		m.Scheme, rest = scheme, after
	default:
		return Master{}, fmt.Errorf("%w: scheme %q is unknown; use mesos://host:5050, zk://host:2181/mesos, http:// or https://",
			ErrMasterURL, scheme)
	}
	if m.ZooKeeper {
		return m.parseZooKeeper(rest)
	}
	rest = strings.TrimSuffix(rest, "/")
	if strings.Contains(rest, "@") { // first, because the other errors would quote the password
		return Master{}, fmt.Errorf("%w: it contains a user name, which only a zk:// URL may; "+
			"for Mesos, set spark.mesos.principal and spark.mesos.secret instead", ErrMasterURL)
	}
	if strings.ContainsAny(rest, "/?#") {
		return Master{}, fmt.Errorf("%w: %q has a path; a master is only host:port", ErrMasterURL, rest)
	}
	hosts, err := parseHosts(rest, masterDefaultPort)
	m.Hosts = hosts
	return m, err
}

// parseZooKeeper parses rest, the part of a URL after "zk://", and returns m with the credentials, hosts and path
// filled in.
func (m Master) parseZooKeeper(rest string) (Master, error) {
	// The password may contain any character, so the last @ ends it.
	if at := strings.LastIndex(rest, "@"); at >= 0 {
		m.auth, rest = rest[:at], rest[at+1:]
		if user, _, ok := strings.Cut(m.auth, ":"); !ok || user == "" {
			return Master{}, fmt.Errorf("%w: the part before the @ must be a user and a password, with a colon between them", ErrMasterURL)
		}
	}
	list, path, found := strings.Cut(rest, "/")
	path = strings.TrimSuffix(path, "/")
	if !found || path == "" {
		return Master{}, fmt.Errorf("%w: a zk:// master needs the path of the election, as in zk://host:2181/mesos", ErrMasterURL)
	}
	// If "@host" is missing, user:password stands where the first host should. The other errors would quote the password.
	if first, _, _ := strings.Cut(list, ","); m.auth == "" && strings.Contains(first, ":") {
		if _, err := parseHostPort(strings.TrimSpace(first), zooKeeperDefaultPort); err != nil {
			return Master{}, fmt.Errorf("%w: the first host is not host:port with a port from 1 to 65535 (IPv6 goes in brackets), "+
				"or @host is missing after user:password", ErrMasterURL)
		}
	}
	if slices.Contains(strings.Split(path, "/"), "") {
		return Master{}, fmt.Errorf("%w: path %q has an empty part", ErrMasterURL, "/"+path)
	}
	hosts, err := parseHosts(list, zooKeeperDefaultPort)
	m.Hosts, m.Path = hosts, "/"+path
	return m, err
}

// parseHosts parses a comma-separated list of hosts into host:port pairs. It keeps their order and drops duplicates.
func parseHosts(list, defaultPort string) ([]string, error) {
	if strings.TrimSpace(list) == "" {
		return nil, fmt.Errorf("%w: no host given", ErrMasterURL)
	}
	var hosts []string
	for item := range strings.SplitSeq(list, ",") {
		host, err := parseHostPort(strings.TrimSpace(item), defaultPort)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	if len(hosts) > maxMasterHosts {
		return nil, fmt.Errorf("%w: %d hosts, at most %d are allowed", ErrMasterURL, len(hosts), maxMasterHosts)
	}
	return hosts, nil
}

// parseHostPort normalizes host, host:port, [v6] or [v6]:port to host:port. It rejects a bare IPv6 address, because the
// start of the port would be ambiguous.
func parseHostPort(item, defaultPort string) (string, error) {
	host, port := item, defaultPort
	bracketed := strings.HasPrefix(item, "[") && strings.HasSuffix(item, "]")
	switch {
	case bracketed:
		host = item[1 : len(item)-1]
	case strings.Contains(item, ":"):
		var err error
		if host, port, err = net.SplitHostPort(item); err != nil {
			return "", fmt.Errorf("%w: %q is not host:port (IPv6 goes in brackets)", ErrMasterURL, item)
		}
	}
	if host == "" || strings.ContainsFunc(host, isInvalidInHost) {
		return "", fmt.Errorf("%w: %q has no valid host name", ErrMasterURL, item)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("%w: port %q of %q is not a number from 1 to 65535", ErrMasterURL, port, item)
	}
	return net.JoinHostPort(host, port), nil
}

// isInvalidInHost reports whether r cannot be part of a host name: a space, a control character, a character outside
// ASCII, or punctuation that a URL reserves or forbids.
func isInvalidInHost(r rune) bool {
	return r <= ' ' || r >= 0x7f || strings.ContainsRune(`[]/\@?#"<>^|`+"`{}", r)
}

// Auth returns the user and password of a ZooKeeper URL, or two empty strings.
func (m Master) Auth() (user, password string) {
	user, password, _ = strings.Cut(m.auth, ":")
	return user, password
}

// String returns the URL without "mesos://" and without the password.
func (m Master) String() string {
	list := strings.Join(m.Hosts, ",")
	switch {
	case m.ZooKeeper && m.auth != "":
		user, _ := m.Auth()
		return "zk://" + user + ":***@" + list + m.Path
	case m.ZooKeeper:
		return "zk://" + list + m.Path
	case m.Scheme != "":
		return m.Scheme + "://" + list
	}
	return list
}

// GoString prevents %#v from printing the password.
func (m Master) GoString() string { return "mesosutil.Master(" + m.String() + ")" }

// LogValue prevents slog from printing the password.
func (m Master) LogValue() slog.Value { return slog.StringValue(m.String()) }

// MasterDetector finds the masters of a Mesos cluster and reports changes,
// usually based on an election in ZooKeeper. A client does not call Detect
// concurrently.
type MasterDetector interface {
	// Detect returns the masters to try, as host:port or URLs with http:// or
	// https://, with the leader first if it is known. It blocks until the
	// result differs from previous; with nil, it returns as soon as any master
	// is known. It returns when ctx ends. After any other error, the client
	// retries with back-off.
	Detect(ctx context.Context, previous []string) ([]string, error)
}
