package shuffle

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/registry"
)

// This file handles the messages in RPC and one-way frames, as Spark's ExternalBlockHandler does. The text of an error
// is sent to the client. Where Spark would send a Java stack trace, the text has only the class of exception that Spark
// would throw, and the message.

// unsupportedError returns the error for a request that this service does not implement.
func unsupportedError(text string) error {
	return errors.New("java.lang.UnsupportedOperationException: " + text)
}

// sendFailure queues an RpcFailure with the text of err as the response to the given request. It returns only errors
// from writing.
func (c *conn) sendFailure(requestID int64, err error) error {
	return c.out.writeFrame(shufflewire.Frame{Type: shufflewire.RPCFailure, RequestID: requestID, Error: err.Error()})
}

// handleRPC executes an RPC, and queues its response or failure. A failed or malformed request does not affect the
// framing, so the connection stays open. handleRPC returns an error only if writing fails, or if the handler returns a
// hangUpError.
func (c *conn) handleRPC(f shufflewire.Frame) error {
	start := time.Now()
	m, err := shufflewire.DecodeMessage(f.Body)
	if err != nil {
		err = fmt.Errorf("java.lang.IllegalArgumentException: %w", err)
		c.s.recordRequestFailure(c, "undecodable", err)
		return c.sendFailure(f.RequestID, err)
	}
	resume := func() {}
	// The driver's heartbeats arrive on this connection, and are not read while this goroutine waits for the disk or the
	// log. That time must not count against the application.
	if _, ok := m.(shufflewire.RegisterDriver); ok {
		resume = c.s.clock.suspend()
	}
	reply, acquired, err := c.handleMessage(m)
	kind := m.Tag().String()
	c.s.metrics.observeRPC(kind, time.Since(start), err)
	c.s.accessLog.logRPC(c, m, time.Since(start), err)
	resume()
	if err != nil {
		c.s.recordRequestFailure(c, kind, err)
		return cmp.Or(c.sendFailure(f.RequestID, err), onlyHangUp(err))
	}
	var body []byte
	if reply != nil {
		body = shufflewire.AppendMessage(nil, reply)
	}
	defer c.frameMemory.Release(acquired) // writeFrame flushes a large response before it returns
	return c.out.writeFrame(shufflewire.Frame{Type: shufflewire.RPCResponse, RequestID: f.RequestID, Body: body})
}

// handleOneWay executes a message that has no response. Errors other than a hangUpError are only logged and counted.
func (c *conn) handleOneWay(body []byte) error {
	m, err := shufflewire.DecodeMessage(body)
	kind := "undecodable"
	if err == nil {
		kind = m.Tag().String()
		var acquired int64
		_, acquired, err = c.handleMessage(m)
		c.frameMemory.Release(acquired)
	}
	if err != nil {
		c.s.recordRequestFailure(c, kind, err)
	}
	return onlyHangUp(err)
}

// onlyHangUp returns err if it ends the connection, and otherwise nil.
func onlyHangUp(err error) error {
	if errors.As(err, new(hangUpError)) {
		return err
	}
	return nil
}

// handleMessage passes m to its handler, and returns the reply. A nil reply means an empty response. acquired is the
// part of c.frameMemory that a large reply holds, which the caller must release when it is done with the reply.
func (c *conn) handleMessage(m shufflewire.Message) (reply shufflewire.Message, acquired int64, err error) {
	switch m := m.(type) {
	case shufflewire.OpenBlocks:
		reply, err = c.openBlocks(m)
	case shufflewire.FetchShuffleBlocks:
		reply, err = c.fetchShuffleBlocks(m)
	case shufflewire.RegisterExecutor:
		err = c.registerExecutor(m)
	case shufflewire.RegisterDriver:
		err = c.registerDriver(m)
	case shufflewire.Heartbeat:
		err = c.heartbeat(m)
	case shufflewire.RemoveBlocks:
		reply, err = c.removeBlocks(m)
	case shufflewire.GetLocalDirs:
		return c.getLocalDirs(m)
	case shufflewire.DiagnoseCorruption:
		reply, err = c.diagnoseCorruption(m)
	default:
		err = unsupportedMessageError(m.Tag())
	}
	return reply, 0, err
}

// unsupportedMessageError returns the error for a message that has no handler, in Spark's words.
func unsupportedMessageError(tag shufflewire.Tag) error {
	switch tag {
	case shufflewire.TagFinalizeShuffleMerge, shufflewire.TagFetchShuffleBlockChunks, shufflewire.TagPushBlockStream:
		return unsupportedError("Cannot handle shuffle block merge")
	case shufflewire.TagRemoveShuffleMerge:
		return unsupportedError("Cannot handle merged shuffle remove")
	}
	return unsupportedError("Unexpected message: " + tag.String())
}

// authorize returns an error if the connection has authenticated as an application other than app. Unlike Spark's
// service, this one also checks the messages of drivers: anyone who could register as another application's driver
// could make that application expire.
func (c *conn) authorize(app string) error {
	if c.appID != "" && c.appID != app {
		c.s.metrics.refused.WithLabelValues("not_authorized").Inc()
		return fmt.Errorf("java.lang.SecurityException: Client for %s not authorized for application %.100s.", c.appID, app)
	}
	return nil
}

// restrictedUser returns the Unix user whose executors are the only ones that the connection may access, or 0 for no
// such limit. This takes the place of authentication on a loopback address, for all users but root and the service's own.
func (c *conn) restrictedUser() (int, error) {
	if c.s.cfg.Auth != nil || c.s.cfg.AllowUnauthenticated {
		return 0, nil
	}
	if c.user == nil {
		uid := 0
		if netutil.CheckPeerUser(c.socket) != nil {
			var err error
			if uid, err = netutil.PeerUser(c.socket); err != nil {
				return 0, fmt.Errorf("java.lang.SecurityException: %w", err)
			}
		}
		c.user = &uid
	}
	return *c.user, nil
}

// checkOwner returns an error if the connection is restricted to a user who does not own the executor's directories.
func (c *conn) checkOwner(e *registry.Executor) error {
	uid, err := c.restrictedUser()
	if uid != 0 && e.Location.CheckOwner(uid) != nil {
		c.s.metrics.refused.WithLabelValues("not_authorized").Inc()
		return errors.New("java.lang.SecurityException: without spark.authenticate, a Unix user gets only the files of its own executors")
	}
	return err
}

// openBlocks opens a stream for blocks that the client names by their IDs.
func (c *conn) openBlocks(m shufflewire.OpenBlocks) (shufflewire.Message, error) {
	if err := c.authorize(m.AppID); err != nil {
		return nil, err
	}
	s, err := newNamedStream(m)
	if err != nil {
		return nil, err
	}
	return c.registerStream(s)
}

// fetchShuffleBlocks opens a stream for shuffle blocks that the client names by map and reduce IDs.
func (c *conn) fetchShuffleBlocks(m shufflewire.FetchShuffleBlocks) (shufflewire.Message, error) {
	if err := c.authorize(m.AppID); err != nil {
		return nil, err
	}
	s, err := newShuffleStream(m)
	if err != nil {
		return nil, err
	}
	return c.registerStream(s)
}

// registerExecutor stores where an executor keeps its files. If that replaces a different registration, the files that
// were cached for the old one are evicted.
func (c *conn) registerExecutor(m shufflewire.RegisterExecutor) error {
	if err := c.authorize(m.AppID); err != nil {
		return err
	}
	if old, found := c.s.registry.Executor(m.AppID, m.ExecID); found {
		if err := c.checkOwner(old); err != nil {
			return err
		}
	}
	uid, err := peerUID(c.socket)
	if err != nil {
		return fmt.Errorf("java.lang.SecurityException: %w", err)
	}
	if _, err := c.restrictedUser(); err != nil { // peerUID exempts a peer in another network namespace
		return err
	}
	replaced, err := c.s.registry.RegisterExecutor(m.AppID, m.ExecID, m.LocalDirs, int(m.SubDirs), m.ShuffleManager, uid)
	if err != nil {
		return fmt.Errorf("java.lang.RuntimeException: %w", err)
	}
	if replaced != nil {
		c.s.store.Forget(replaced.Location)
	}
	c.s.log.Info("Registered executor", "app", m.AppID, "executor", m.ExecID, "dirs", m.LocalDirs, "sub_dirs", m.SubDirs,
		"shuffle_manager", m.ShuffleManager, "remote", c.remote)
	return nil
}

// minRestrictedTimeout is the shortest heartbeat timeout that a restricted user can set.
const minRestrictedTimeout = 7 * 24 * time.Hour

// registerDriver starts the application's heartbeat timeout.
func (c *conn) registerDriver(m shufflewire.RegisterDriver) error {
	if err := c.authorize(m.AppID); err != nil {
		return err
	}
	// A driver need not run as its executors' user, so anyone may register. But a short timeout would delete their files.
	if uid, err := c.restrictedUser(); err != nil {
		return err
	} else if uid != 0 {
		m.HeartbeatTimeoutMs = max(m.HeartbeatTimeoutMs, minRestrictedTimeout.Milliseconds())
	}
	known, err := c.s.registry.RegisterDriver(m.AppID, m.HeartbeatTimeoutMs)
	if err != nil {
		return fmt.Errorf("java.lang.RuntimeException: %w", err)
	}
	c.driverOf = m.AppID
	c.s.log.Info("Received registration request from app", "app", m.AppID, "remote", c.remote,
		"heartbeat_timeout_ms", m.HeartbeatTimeoutMs, "already_registered", known)
	return nil
}

// heartbeat records a driver's heartbeat. It returns a hangUpError if the driver is not registered.
func (c *conn) heartbeat(m shufflewire.Heartbeat) error {
	if err := c.authorize(m.AppID); err != nil {
		return err
	}
	uid, err := c.restrictedUser()
	if err != nil {
		return hangUpError{err}
	}
	// After a restart, the first heartbeat starts the stored timeout, which may be shorter than a restricted user could set.
	if (uid != 0 && c.driverOf != m.AppID) || !c.s.registry.Heartbeat(m.AppID) {
		// Heartbeats have no response, so only a closed connection makes the driver register again.
		return hangUpError{fmt.Errorf("Received ShuffleServiceHeartbeat from an unknown app (remote address %s, appId '%.100s').",
			c.remote, m.AppID)}
	}
	c.s.metrics.heartbeats.Inc()
	return nil
}

// lookupExecutor returns the registration of an executor if the connection may access it, and records activity of its
// application.
func (c *conn) lookupExecutor(app, exec string) (*registry.Executor, error) {
	if err := c.authorize(app); err != nil {
		return nil, err
	}
	e, ok := c.s.registry.Executor(app, exec)
	if !ok {
		return nil, notRegisteredError(app, exec)
	}
	if err := c.checkOwner(e); err != nil {
		return nil, err
	}
	e.Touch(c.s.cfg.Now())
	return e, nil
}

// removeBlocks deletes an executor's blocks, and replies with how many it deleted. A block that cannot be deleted is
// logged, but does not fail the request.
func (c *conn) removeBlocks(m shufflewire.RemoveBlocks) (shufflewire.Message, error) {
	e, err := c.lookupExecutor(m.AppID, m.ExecID)
	if err != nil {
		return nil, err
	}
	n, err := blocks.Remove(e.Location, m.BlockIDs)
	if err != nil {
		c.s.log.Warn("Failed to delete blocks", "app", m.AppID, "executor", m.ExecID, "removed", n, "of", len(m.BlockIDs), "err", err)
	}
	return shufflewire.BlocksRemoved{N: int32(n)}, nil
}

// getLocalDirs replies with the local directories of the given executors. The reply can be far larger than the request,
// so its size is limited, and a large one is charged to c.frameMemory; see handleMessage.
func (c *conn) getLocalDirs(m shufflewire.GetLocalDirs) (_ shufflewire.Message, acquired int64, _ error) {
	if err := c.authorize(m.AppID); err != nil {
		return nil, 0, err
	}
	if len(m.ExecIDs) > maxExecutorsPerRequest {
		return nil, 0, fmt.Errorf("java.lang.IllegalArgumentException: at most %d executors can be asked for at a time",
			maxExecutorsPerRequest)
	}
	reply := shufflewire.LocalDirs{ExecIDs: m.ExecIDs}
	var size int64 // of the encoded directories, in bytes
	for _, id := range m.ExecIDs {
		e, err := c.lookupExecutor(m.AppID, id)
		if err != nil {
			return nil, 0, err
		}
		for _, d := range e.Location.Dirs {
			size += int64(len(d)) + 4 // each string has a 4-byte length
		}
		if size > c.s.cfg.MaxRequestBytes { // one executor may be listed many times
			return nil, 0, fmt.Errorf("java.lang.IllegalArgumentException: the response would exceed %d bytes; ask for fewer executors",
				c.s.cfg.MaxRequestBytes)
		}
		reply.Dirs = append(reply.Dirs, e.Location.Dirs)
	}
	if size > writeBufferSize {
		acquired = 3 * size // the reply is copied into a message, and then into a frame
		if !c.frameMemory.Acquire(acquired) {
			return nil, 0, fmt.Errorf("java.lang.IllegalStateException: %w", shufflewire.ErrNoMemory)
		}
	}
	return reply, acquired, nil
}

// maxExecutorsPerRequest is how many executors one GetLocalDirs may name. Spark asks only about the executors on one
// host.
const maxExecutorsPerRequest = 10_000

// diagnoseCorruption replies with where a shuffle block that failed the client's checksum was corrupted.
func (c *conn) diagnoseCorruption(m shufflewire.DiagnoseCorruption) (shufflewire.Message, error) {
	e, err := c.lookupExecutor(m.AppID, m.ExecID)
	if err != nil {
		return nil, err
	}
	id := blocks.ShuffleID{Shuffle: m.ShuffleID, Map: m.MapID, Reduce: m.ReduceID}
	verdict, err := c.s.store.Diagnose(e.Location, id, m.Algorithm, m.Checksum)
	if err != nil {
		return nil, fmt.Errorf("java.lang.RuntimeException: %w", err)
	}
	c.s.log.Warn("corrupt shuffle block diagnosed", "app", m.AppID, "executor", m.ExecID, "shuffle", m.ShuffleID,
		"map", m.MapID, "reduce", m.ReduceID, "algorithm", m.Algorithm, "cause", verdict)
	// blocks.Verdict and shufflewire.Cause number their values alike.
	return shufflewire.CorruptionCause{Cause: shufflewire.Cause(verdict)}, nil
}
