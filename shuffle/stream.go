package shuffle

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registry"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/wire"
)

// stream is a list of blocks that a client has requested and now fetches one by
// one, in order. It belongs to one connection: others can neither fetch from it
// nor learn that it exists, and it ends with its connection.
type stream struct {
	app, exec string
	next      int32 // next chunk to fetch
	total     int32
	find      func(s *blocks.Store, e *registry.Executor) (blocks.Block, error) // finds the block for the next chunk
	bytes     int64                                                             // memory charged to the budget
	sent      int64                                                             // bytes of blocks sent
}

const streamOverhead = 256

// newShuffleStream is for FetchShuffleBlocks. The request's arrays become the
// stream's state; a cursor is enough, because chunks are fetched in order.
func newShuffleStream(m wire.FetchShuffleBlocks) (*stream, error) {
	s := &stream{app: m.AppID, exec: m.ExecID,
		bytes: streamOverhead + int64(8*cap(m.MapIDs)+4*cap(m.ReduceCounts)+4*cap(m.ReduceIDs))}
	if m.Batch {
		for i, n := range m.ReduceCounts {
			if n != 2 {
				return nil, fmt.Errorf("java.lang.IllegalArgumentException: batch fetch needs a start and an end, map %d has %d reduce ids", m.MapIDs[i], n)
			}
		}
		s.total = int32(len(m.MapIDs))
		s.find = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
			i := s.next
			return store.Shuffle(e.Location, m.ShuffleID, m.MapIDs[i], m.ReduceIDs[2*i], m.ReduceIDs[2*i+1])
		}
		return s, nil
	}
	s.total = int32(len(m.ReduceIDs))
	mapAt, end := -1, int32(0) // the chunks before end belong to the maps up to mapAt
	s.find = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
		for s.next >= end {
			mapAt++
			end += m.ReduceCounts[mapAt]
		}
		reduce := m.ReduceIDs[s.next]
		return store.Shuffle(e.Location, m.ShuffleID, m.MapIDs[mapAt], reduce, reduce+1)
	}
	return s, nil
}

// newNamedStream is for OpenBlocks. All ids are parsed now, as in Spark since
// 3.0, and stored as numbers.
func newNamedStream(m wire.OpenBlocks) (*stream, error) {
	n := m.BlockIDs.Len()
	if n == 0 {
		return nil, fmt.Errorf("java.lang.IllegalArgumentException: OpenBlocks without blocks")
	}
	s := &stream{app: m.AppID, exec: m.ExecID, total: int32(n)}
	for _, first := range m.BlockIDs.All() {
		if blocks.IsRDD(first) {
			return s, s.openRDDs(m.BlockIDs)
		}
		break
	}
	return s, s.openShuffle(m.BlockIDs)
}

func (s *stream) openShuffle(names wire.StringList) error {
	ids := make([]blocks.ShuffleID, 0, names.Len())
	for i, name := range names.All() {
		id, err := blocks.ParseShuffle(name)
		if err != nil {
			return fmt.Errorf("java.lang.IllegalArgumentException: %w", err)
		}
		if i > 0 && id.Shuffle != ids[0].Shuffle {
			return fmt.Errorf("java.lang.IllegalArgumentException: Expected shuffleId=%d, got:%s", ids[0].Shuffle, name)
		}
		ids = append(ids, id)
	}
	s.bytes = streamOverhead + int64(cap(ids))*int64(unsafe.Sizeof(blocks.ShuffleID{}))
	s.find = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
		id := ids[s.next]
		return store.Shuffle(e.Location, id.Shuffle, id.Map, id.Reduce, id.Reduce+1)
	}
	return nil
}

func (s *stream) openRDDs(names wire.StringList) error {
	ids := make([]blocks.RDDID, 0, names.Len())
	for _, name := range names.All() {
		id, err := blocks.ParseRDD(name)
		if err != nil {
			return fmt.Errorf("java.lang.IllegalArgumentException: %w", err)
		}
		ids = append(ids, id)
	}
	s.bytes = streamOverhead + int64(cap(ids))*int64(unsafe.Sizeof(blocks.RDDID{}))
	s.find = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
		return store.RDD(e.Location, ids[s.next])
	}
	return nil
}

// open adds a stream to this connection.
func (c *conn) open(s *stream) (wire.StreamHandle, error) {
	chunks := max(1, int64(s.total))
	if c.openChunks+chunks > c.s.cfg.MaxOpenChunks {
		c.s.metrics.refused.WithLabelValues("open_chunks").Inc()
		return wire.StreamHandle{}, fmt.Errorf("java.lang.IllegalStateException: %d chunks are open on this connection and %d more would exceed "+
			"spark.shuffle.service.maxOpenChunks=%d", c.openChunks, s.total, c.s.cfg.MaxOpenChunks)
	}
	if !c.streamMemory.Acquire(s.bytes) {
		c.s.metrics.refused.WithLabelValues("no_memory").Inc()
		return wire.StreamHandle{}, fmt.Errorf("java.lang.IllegalStateException: %w", wire.ErrNoMemory)
	}
	id := c.s.streamIDs.Add(1)
	handle := wire.StreamHandle{StreamID: id, NumChunks: s.total}
	if s.total == 0 {
		c.streamMemory.Release(s.bytes)
		return handle, nil
	}
	c.openChunks += chunks
	c.streams[id] = s
	c.s.metrics.openStreams.Inc()
	return handle, nil
}

func (c *conn) forget(id int64) {
	s := c.streams[id]
	delete(c.streams, id)
	c.openChunks -= int64(s.total)
	c.streamMemory.Release(s.bytes)
	c.s.metrics.openStreams.Dec()
}

// errOverload closes the connection without a response, as in Spark; the client
// then retries later.
var errOverload = errors.New("too many chunks are being transferred (spark.shuffle.maxChunksBeingTransferred)")

// chunk returns the next block of a stream. The stream advances even if that
// fails. The caller closes the block.
func (c *conn) chunk(id int64, index int32) (blocks.Block, error) {
	s := c.streams[id]
	switch {
	case s == nil && c.appID != "":
		return blocks.Block{}, errors.New("java.lang.SecurityException: Unknown stream ID.")
	case s == nil:
		return blocks.Block{}, fmt.Errorf("java.lang.IllegalStateException: Requested chunk not available since streamId %d is closed", id)
	case index >= s.total:
		return blocks.Block{}, fmt.Errorf("java.lang.IllegalStateException: Requested chunk index beyond end %d", index)
	case index != s.next:
		return blocks.Block{}, fmt.Errorf("java.lang.IllegalStateException: Received out-of-order chunk index %d (expected %d)", index, s.next)
	}
	b, err := c.find(s)
	s.next++
	s.sent += b.Len
	if s.next == s.total {
		c.s.access.stream(c, id, s)
		c.forget(id)
	}
	return b, err
}

func (c *conn) find(s *stream) (blocks.Block, error) {
	e, ok := c.s.registry.Executor(s.app, s.exec)
	if !ok {
		return blocks.Block{}, notRegistered(s.app, s.exec)
	}
	b, err := s.find(c.s.store, e)
	if err != nil {
		return b, fmt.Errorf("java.lang.RuntimeException: %w", err)
	}
	if s.next%touchEvery == 0 {
		e.Touch(c.s.cfg.Now())
		c.streamMemory.progress(time.Now())
	}
	return b, nil
}

// touchEvery is how many chunks a stream serves between updates of its application's activity time. Reading the
// clock for every chunk would add 5% to the cost of a small one.
const touchEvery = 64

func notRegistered(app, exec string) error {
	return fmt.Errorf("java.lang.RuntimeException: Executor is not registered (appId=%s, execId=%s)", app, exec)
}

func (c *conn) fetchChunk(id int64, index int32) error {
	release, err := c.acquireChunk()
	if err != nil {
		return err
	}
	defer release()
	b, err := c.chunk(id, index)
	if err == nil {
		defer b.Close()
		c.head = wire.AppendChunkHeader(c.head[:0], id, index, b.Len)
		err = c.out.block(c.head, b)
		if err == nil {
			c.s.metrics.sent(b.Len)
			return nil
		}
		if !errors.As(err, new(errBlock)) {
			return err
		}
	}
	c.s.failed(c, "chunk", err)
	return c.out.frame(wire.Frame{Type: wire.ChunkFetchFailure, StreamID: id, ChunkIndex: index, Error: err.Error()})
}

// fetchStream is fetchChunk for blocks that a client writes to disk: the block
// follows the frame instead of being part of it.
func (c *conn) fetchStream(name string) error {
	release, err := c.acquireChunk()
	if err != nil {
		return err
	}
	defer release()
	id, index, err := parseStreamName(name)
	var b blocks.Block
	if err == nil {
		b, err = c.chunk(id, index)
	}
	if err == nil {
		defer b.Close()
		c.head = wire.AppendFrame(c.head[:0], wire.Frame{Type: wire.StreamResponse, Stream: name, ByteCount: b.Len})
		err = c.out.block(c.head, b)
		if err == nil {
			c.s.metrics.sent(b.Len)
			return nil
		}
		if !errors.As(err, new(errBlock)) {
			return err
		}
	}
	c.s.failed(c, "stream", err)
	return c.out.frame(wire.Frame{Type: wire.StreamFailure, Stream: name, Error: err.Error()})
}

// maxStreamName is the maximum length of "<stream>_<chunk>", two decimal
// numbers.
const maxStreamName = 64

func parseStreamName(name string) (id int64, index int32, err error) {
	stream, chunk, ok := strings.Cut(name, "_")
	id, err1 := strconv.ParseInt(stream, 10, 64)
	n, err2 := strconv.ParseInt(chunk, 10, 32)
	if !ok || err1 != nil || err2 != nil || len(name) > maxStreamName {
		return 0, 0, fmt.Errorf("java.lang.IllegalArgumentException: Stream '%.64s' was not found.", name)
	}
	return id, int32(n), nil
}

// acquireChunk counts a chunk as in flight until release is called.
func (c *conn) acquireChunk() (release func(), err error) {
	n := c.s.inFlight.Add(1)
	if limit := c.s.cfg.MaxChunksInFlight; limit > 0 && n > limit {
		c.s.inFlight.Add(-1)
		c.s.metrics.refused.WithLabelValues("chunks_in_flight").Inc()
		return nil, errOverload
	}
	return c.s.releaseChunk, nil
}

func (s *Service) releaseChunk() { s.inFlight.Add(-1) }
