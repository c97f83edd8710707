package zkmigrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// DefaultDir is Spark's default for spark.deploy.zookeeper.dir.
const DefaultDir = "/spark_mesos_dispatcher"

// The paths of the tree's parts, relative to Source.Dir.
const (
	frameworkIDNode = "scheduler/frameworkId"
	dirQueue        = "driverQueue"
	dirLaunched     = "launchedDrivers"
	dirRetry        = "retryList"
)

// ErrNoTree means that there is no dispatcher state to migrate from.
var ErrNoTree = errors.New("no dispatcher has stored anything there")

// Source is the location of the tree.
type Source struct {
	Servers        []string // host:port
	User, Password string   // none if empty
	Dir            string   // for example /spark_mesos_dispatcher, including the chroot
}

// ParseSource parses a URL of the form zk://[user:password@]host[:port][,…][/chroot], and the directory below it, which
// defaults to DefaultDir. Errors don't quote the URL, because it may contain a password.
func ParseSource(url, dir string) (Source, error) {
	dir = cmp.Or(dir, DefaultDir)
	if !strings.HasPrefix(dir, "/") || path.Clean(dir) != dir || dir == "/" {
		return Source{}, fmt.Errorf("the directory %q is not an absolute path of ZooKeeper, for example %s", dir, DefaultDir)
	}
	if !strings.HasPrefix(url, "zk://") {
		return Source{}, errors.New("the URL does not begin with zk://, as in zk://host1:2181,host2:2181")
	}
	// With a directory appended, the URL has the format of a zk:// master. DefaultDir stands in for dir, in which an @ would
	// be taken for the end of a password.
	m, err := mesosutil.ParseMaster(strings.TrimSuffix(url, "/") + DefaultDir)
	if err != nil {
		return Source{}, err
	}
	s := Source{Servers: m.Hosts, Dir: strings.TrimSuffix(m.Path, DefaultDir) + dir}
	s.User, s.Password = m.Auth()
	return s, nil
}

// Node is one ZooKeeper node of the tree, with its data still encoded.
type Node struct {
	Path    string
	ID      string // the last element of Path; for a driver, its ID
	Data    []byte
	Version int64 // the ID of the transaction that last wrote the node
}

// Tree is the state that the old dispatcher has stored. Each list of drivers is sorted by ID.
type Tree struct {
	FrameworkID Node // has no Data if the dispatcher has never registered
	Queued      []Node
	Launched    []Node
	Retrying    []Node

	// listVersions has the version that listDrivers has returned for each of the three lists.
	listVersions [3]int64
}

// Len returns the number of drivers.
func (t *Tree) Len() int { return len(t.Queued) + len(t.Launched) + len(t.Retrying) }

// maxConcurrentReads is the number of concurrent requests to ZooKeeper.
const maxConcurrentReads = 32

// readTree fetches the whole tree. It fails with ErrNoTree, ctx.Err() or an error from package zookeeper.
func readTree(ctx context.Context, s Source, progress func(done, total int)) (*Tree, error) {
	return zookeeper.Read(ctx, s.config(), func(conn *zookeeper.Conn) (*Tree, error) {
		t, err := listTree(conn, s)
		if err != nil {
			return nil, err
		}
		r := reader{conn: conn, progress: progress, total: t.Len()}
		for _, nodes := range []*[]Node{&t.Launched, &t.Retrying, &t.Queued} {
			if *nodes, err = r.fetch(*nodes); err != nil {
				return nil, err
			}
		}
		return t, nil
	})
}

// rereadTree is like readTree, but returns previous, without fetching the drivers, if the lists show that nothing has
// been written since. That is enough because Spark's dispatcher only ever creates and deletes nodes. A difference in
// the lists' versions proves nothing, because servers of older ZooKeeper releases can disagree on them, so the tree is
// then read in full.
func rereadTree(ctx context.Context, s Source, previous *Tree, progress func(done, total int)) (*Tree, error) {
	listed, err := zookeeper.Read(ctx, s.config(), func(conn *zookeeper.Conn) (*Tree, error) { return listTree(conn, s) })
	if err != nil {
		return nil, err
	}
	if listed.listVersions != previous.listVersions || listed.Len() != previous.Len() ||
		listed.FrameworkID.Version != previous.FrameworkID.Version {
		return readTree(ctx, s, progress)
	}
	if previous.Len() > 0 {
		progress(previous.Len(), previous.Len())
	}
	return previous, nil
}

func (s Source) config() zookeeper.Config {
	return zookeeper.Config{Servers: s.Servers, User: s.User, Password: s.Password}
}

// listTree reads the framework ID and lists the drivers, whose nodes have only their paths.
func listTree(conn *zookeeper.Conn, s Source) (*Tree, error) {
	t := new(Tree)
	if _, _, err := conn.Children(s.Dir); errors.Is(err, zookeeper.ErrNoNode) {
		return nil, fmt.Errorf("%w: %s; is this the dispatcher's spark.deploy.zookeeper.dir?", ErrNoTree, s.Dir)
	} else if err != nil {
		return nil, err
	}
	id, err := readNode(conn, path.Join(s.Dir, frameworkIDNode))
	if err != nil {
		return nil, err
	}
	t.FrameworkID = id
	for i, part := range []struct {
		dir   string
		nodes *[]Node
	}{{dirLaunched, &t.Launched}, {dirRetry, &t.Retrying}, {dirQueue, &t.Queued}} {
		if *part.nodes, t.listVersions[i], err = listDrivers(conn, path.Join(s.Dir, part.dir)); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// listDrivers returns the nodes in dir, sorted by name and without their data. version is the ID of the latest
// transaction that added or deleted one. A missing dir is empty.
func listDrivers(conn *zookeeper.Conn, dir string) (nodes []Node, version int64, err error) {
	names, stat, err := conn.Children(dir)
	if errors.Is(err, zookeeper.ErrNoNode) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	slices.Sort(names)
	nodes = make([]Node, len(names))
	for i, name := range names {
		nodes[i].Path = path.Join(dir, name)
	}
	return nodes, stat.Pzxid, nil
}

// reader fetches the drivers of a tree concurrently, and reports its progress.
type reader struct {
	conn     *zookeeper.Conn
	progress func(done, total int)
	total    int
	mu       sync.Mutex // guards done, and serializes the calls of progress
	done     int
}

// fetch reads the data of nodes, and returns those that have not been deleted since they were listed.
func (r *reader) fetch(nodes []Node) ([]Node, error) {
	var g errgroup.Group
	g.SetLimit(maxConcurrentReads)
	for i := range nodes {
		g.Go(func() (err error) {
			nodes[i], err = readNode(r.conn, nodes[i].Path)
			r.reportProgress()
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(nodes, func(n Node) bool { return n.ID == "" }), nil
}

func (r *reader) reportProgress() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done++
	r.progress(r.done, r.total)
}

// readNode reads one node. If it does not exist, the result has only its Path.
func readNode(conn *zookeeper.Conn, nodePath string) (Node, error) {
	data, stat, err := conn.Get(nodePath)
	if errors.Is(err, zookeeper.ErrNoNode) {
		return Node{Path: nodePath}, nil
	}
	if err != nil {
		return Node{}, err
	}
	return Node{Path: nodePath, ID: path.Base(nodePath), Data: data, Version: stat.Mzxid}, nil
}

// Changed reports whether anything wrote to the tree between two reads, which means that its dispatcher is running.
func Changed(before, after *Tree) bool {
	same := func(a, b Node) bool { return a.Path == b.Path && a.Version == b.Version }
	return !same(before.FrameworkID, after.FrameworkID) ||
		!slices.EqualFunc(before.Queued, after.Queued, same) ||
		!slices.EqualFunc(before.Launched, after.Launched, same) ||
		!slices.EqualFunc(before.Retrying, after.Retrying, same)
}
