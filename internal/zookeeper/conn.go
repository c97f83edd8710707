package zookeeper

import (
	"errors"
	"fmt"

	"github.com/go-zookeeper/zk"
)

// ZooKeeper errors that callers need to distinguish.
var (
	ErrNoNode     = zk.ErrNoNode
	ErrNoAuth     = zk.ErrNoAuth
	ErrNodeExists = zk.ErrNodeExists
	// ErrUnreachable means that no server granted a session in time.
	ErrUnreachable = errors.New("no ZooKeeper server can be reached")
	// ErrLost means that the session has ended. A new one may succeed.
	ErrLost = errors.New("the connection to ZooKeeper was lost")
)

// Aliases for the client library's types that callers use.
type (
	// Event is sent by a watch.
	Event = zk.Event
	// Stat is the metadata of a node.
	Stat = zk.Stat
)

// Conn is a session with ZooKeeper. It is safe for concurrent use.
type Conn struct {
	zk     *zk.Conn
	cancel func()        // starts to end the session, without waiting
	stop   func() bool   // detaches the session from Dial's context; nil until Dial returns
	closed chan struct{} // closed when the library's loop has ended
}

// Close ends the session and waits until all its goroutines have ended.
func (c *Conn) Close() {
	if c.stop != nil {
		c.stop()
	}
	c.cancel()
	<-c.closed
}

// Get returns the data and the metadata of a node.
func (c *Conn) Get(path string) ([]byte, *Stat, error) {
	data, stat, err := c.zk.Get(path)
	return data, stat, wrapErr("read", path, err)
}

// Children returns the names of a node's children, unordered.
func (c *Conn) Children(path string) ([]string, *Stat, error) {
	names, stat, err := c.zk.Children(path)
	return names, stat, wrapErr("list", path, err)
}

// ChildrenW is like Children, and also sets a watch that fires once, when the children change or the session is lost.
func (c *Conn) ChildrenW(path string) ([]string, <-chan Event, error) {
	names, _, changed, err := c.zk.ChildrenW(path)
	return names, changed, wrapErr("list", path, err)
}

// ExistsW reports whether a node exists, and sets a watch that fires once, when that changes or the session is
// lost.
func (c *Conn) ExistsW(path string) (bool, <-chan Event, error) {
	found, _, changed, err := c.zk.ExistsW(path)
	return found, changed, wrapErr("look for", path, err)
}

// Create creates a persistent node that everyone may read and write.
func (c *Conn) Create(path string, data []byte) error {
	_, err := c.zk.Create(path, data, 0, zk.WorldACL(zk.PermAll))
	return wrapErr("create", path, err)
}

// CreateEphemeral creates a node that is deleted when the session ends. It appends a sequence number to the path,
// and returns the full path.
func (c *Conn) CreateEphemeral(path string, data []byte) (string, error) {
	name, err := c.zk.Create(path, data, zk.FlagEphemeral|zk.FlagSequence, zk.WorldACL(zk.PermAll))
	return name, wrapErr("create", path, err)
}

// Delete deletes a node without children.
func (c *Conn) Delete(path string) error { return wrapErr("delete", path, c.zk.Delete(path, -1)) }

// wrapErr adds the operation and its path to an error of the client library. It maps all of the library's errors for a
// broken session to ErrLost.
func wrapErr(verb, path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, zk.ErrConnectionClosed), errors.Is(err, zk.ErrClosing),
		errors.Is(err, zk.ErrNoServer), errors.Is(err, zk.ErrSessionExpired):
		err = fmt.Errorf("%w: %w", ErrLost, err)
	case errors.Is(err, ErrNoAuth):
		err = fmt.Errorf("%w; check the user and password in the zk:// URL", err)
	}
	return fmt.Errorf("%s %s: %w", verb, path, err)
}
