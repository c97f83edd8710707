package shuffle

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/registry"
)

// A client fetches blocks in two steps. First, it lists them in an OpenBlocks or FetchShuffleBlocks RPC, which opens a
// stream. Then it requests each block as a chunk of that stream, with a ChunkFetchRequest or a StreamRequest. A block's
// file is looked up only when its chunk is requested, and the stream is removed with its last chunk.

// stream is a list of blocks that a client has requested and now fetches one by
// one, in order. It belongs to one connection: others can neither fetch from it
// nor learn that it exists, and it ends with its connection.
type stream struct {
	// app and exec identify the executor that wrote the blocks.
	app, exec string
	next      int32 // index of the next chunk to fetch
	total     int32 // number of chunks
	// nextBlock returns the block for the chunk with the index next.
	nextBlock   func(s *blocks.Store, e *registry.Executor) (blocks.Block, error)
	memoryBytes int64 // memory charged to the stream budget
	sentBytes   int64 // total size of the blocks so far, for the access log
}

// streamOverhead is the number of bytes that each stream is charged in addition to its block IDs.
const streamOverhead = 256

// newShuffleStream returns the stream for a FetchShuffleBlocks request. The stream keeps the request's arrays, and
// needs only a cursor into them, because chunks are fetched in order. A batch fetch has one chunk for each map, which
// covers a range of reduce partitions. Any other has one chunk for each reduce ID.
func newShuffleStream(m shufflewire.FetchShuffleBlocks) (*stream, error) {
	s := &stream{
		app: m.AppID, exec: m.ExecID,
		memoryBytes: streamOverhead + int64(8*cap(m.MapIDs)+4*cap(m.ReduceCounts)+4*cap(m.ReduceIDs)),
	}
	if m.Batch {
		for i, n := range m.ReduceCounts {
			if n != 2 {
				return nil, fmt.Errorf("java.lang.IllegalArgumentException: batch fetch needs a start and an end, map %d has %d reduce ids",
					m.MapIDs[i], n)
			}
		}
		s.total = int32(len(m.MapIDs))
		s.nextBlock = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
			i := s.next
			return store.Shuffle(e.Location, m.ShuffleID, m.MapIDs[i], m.ReduceIDs[2*i], m.ReduceIDs[2*i+1])
		}
		return s, nil
	}
	s.total = int32(len(m.ReduceIDs))
	mapIndex, end := -1, int32(0) // the chunks before end belong to the maps up to mapIndex
	s.nextBlock = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
		for s.next >= end {
			mapIndex++
			end += m.ReduceCounts[mapIndex]
		}
		reduce := m.ReduceIDs[s.next]
		return store.Shuffle(e.Location, m.ShuffleID, m.MapIDs[mapIndex], reduce, reduce+1)
	}
	return s, nil
}

// newNamedStream returns the stream for an OpenBlocks request. The first block ID determines whether all are RDD blocks
// or shuffle blocks. All IDs are parsed at once, as in Spark since 3.0, and stored as numbers.
func newNamedStream(m shufflewire.OpenBlocks) (*stream, error) {
	n := m.BlockIDs.Len()
	if n == 0 {
		return nil, fmt.Errorf("java.lang.IllegalArgumentException: OpenBlocks without blocks")
	}
	s := &stream{app: m.AppID, exec: m.ExecID, total: int32(n)}
	// A StringList cannot be indexed, so this loop looks only at its first element.
	for _, first := range m.BlockIDs.All() {
		if blocks.IsRDD(first) {
			return s, s.initRDDBlocks(m.BlockIDs)
		}
		break
	}
	return s, s.initShuffleBlocks(m.BlockIDs)
}

// initShuffleBlocks makes s serve the named shuffle blocks, which must all belong to one shuffle.
func (s *stream) initShuffleBlocks(names shufflewire.StringList) error {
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
	s.memoryBytes = streamOverhead + int64(cap(ids))*int64(unsafe.Sizeof(blocks.ShuffleID{}))
	s.nextBlock = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
		id := ids[s.next]
		return store.Shuffle(e.Location, id.Shuffle, id.Map, id.Reduce, id.Reduce+1)
	}
	return nil
}

// initRDDBlocks makes s serve the named RDD blocks.
func (s *stream) initRDDBlocks(names shufflewire.StringList) error {
	ids := make([]blocks.RDDID, 0, names.Len())
	for _, name := range names.All() {
		id, err := blocks.ParseRDD(name)
		if err != nil {
			return fmt.Errorf("java.lang.IllegalArgumentException: %w", err)
		}
		ids = append(ids, id)
	}
	s.memoryBytes = streamOverhead + int64(cap(ids))*int64(unsafe.Sizeof(blocks.RDDID{}))
	s.nextBlock = func(store *blocks.Store, e *registry.Executor) (blocks.Block, error) {
		return store.RDD(e.Location, ids[s.next])
	}
	return nil
}

// registerStream gives s an ID, and adds it to the connection's open streams. It fails if that would exceed
// Config.MaxOpenChunks or the stream budget. An empty stream gets a handle but is not kept, because no fetch would ever
// remove it.
func (c *conn) registerStream(s *stream) (shufflewire.Message, error) {
	chunks := max(1, int64(s.total))
	if c.openChunks+chunks > c.s.cfg.MaxOpenChunks {
		c.s.metrics.refused.WithLabelValues("open_chunks").Inc()
		return nil, fmt.Errorf("java.lang.IllegalStateException: %d chunks are open on this connection and %d more would exceed "+
			"spark.shuffle.service.maxOpenChunks=%d", c.openChunks, s.total, c.s.cfg.MaxOpenChunks)
	}
	if !c.streamMemory.Acquire(s.memoryBytes) {
		c.s.metrics.refused.WithLabelValues("no_memory").Inc()
		return nil, fmt.Errorf("java.lang.IllegalStateException: %w", shufflewire.ErrNoMemory)
	}
	id := c.s.lastStreamID.Add(1)
	handle := shufflewire.StreamHandle{StreamID: id, NumChunks: s.total}
	if s.total == 0 {
		c.streamMemory.Release(s.memoryBytes)
		return handle, nil
	}
	c.openChunks += chunks
	c.streams[id] = s
	c.s.metrics.openStreams.Inc()
	return handle, nil
}

// removeStream closes the open stream with the given ID, and releases its share of the limits.
func (c *conn) removeStream(id int64) {
	s := c.streams[id]
	delete(c.streams, id)
	c.openChunks -= int64(s.total)
	c.streamMemory.Release(s.memoryBytes)
	c.s.metrics.openStreams.Dec()
}

// errOverload closes the connection without a response, as in Spark; the client
// then retries later.
var errOverload = errors.New("too many chunks are being transferred (spark.shuffle.maxChunksBeingTransferred)")

// nextChunk returns the block for a chunk of the stream with the given ID. index must be that of the stream's next
// chunk. The stream then advances even if the block cannot be found. The caller must close the block.
func (c *conn) nextChunk(id int64, index int32) (blocks.Block, error) {
	s := c.streams[id]
	switch {
	case s == nil && c.appID != "":
		return blocks.Block{}, errors.New("java.lang.SecurityException: Unknown stream ID.")
	case s == nil:
		return blocks.Block{}, fmt.Errorf("java.lang.IllegalStateException: Requested chunk not available since streamId %d is closed", id)
	case index >= s.total:
		return blocks.Block{}, fmt.Errorf("java.lang.IllegalStateException: Requested chunk index beyond end %d", index)
	case index != s.next:
		return blocks.Block{}, fmt.Errorf("java.lang.IllegalStateException: Received out-of-order chunk index %d (expected %d)",
			index, s.next)
	}
	b, err := c.findBlock(s)
	s.next++
	s.sentBytes += b.Len
	if s.next == s.total {
		c.s.accessLog.logStream(c, id, s)
		c.removeStream(id)
	}
	return b, err
}

// findBlock returns the block for the next chunk of s. It looks the executor up each time, because the registration may
// have been replaced or removed since the stream was opened.
func (c *conn) findBlock(s *stream) (blocks.Block, error) {
	e, ok := c.s.registry.Executor(s.app, s.exec)
	if !ok {
		return blocks.Block{}, notRegisteredError(s.app, s.exec)
	}
	if err := c.checkOwner(e); err != nil {
		return blocks.Block{}, err
	}
	b, err := s.nextBlock(c.s.store, e)
	if err != nil {
		return b, fmt.Errorf("java.lang.RuntimeException: %w", err)
	}
	if s.next%touchEvery == 0 {
		e.Touch(c.s.cfg.Now())
		c.streamMemory.recordProgress(time.Now())
	}
	return b, nil
}

// touchEvery is how many chunks a stream serves between updates of its application's activity time. Reading the
// clock for every chunk would add 5% to the cost of a small one.
const touchEvery = 64

// notRegisteredError returns the error for an unknown executor, in Spark's words.
func notRegisteredError(app, exec string) error {
	return fmt.Errorf("java.lang.RuntimeException: Executor is not registered (appId=%s, execId=%s)", app, exec)
}

// fetch responds to a ChunkFetchRequest or a StreamRequest with the block that it names, or with a failure if the block
// cannot be found or read. An error ends the connection. It is errOverload if Config.MaxChunksInFlight is exceeded.
func (c *conn) fetch(f shufflewire.Frame) (err error) {
	inFlight := c.s.chunksInFlight.Add(1)
	defer c.s.chunksInFlight.Add(-1)
	if limit := c.s.cfg.MaxChunksInFlight; limit > 0 && inFlight > limit {
		c.s.metrics.refused.WithLabelValues("chunks_in_flight").Inc()
		return errOverload
	}
	kind, failure := "chunk", shufflewire.ChunkFetchFailure
	if f.Type == shufflewire.StreamRequest {
		kind, failure = "stream", shufflewire.StreamFailure
		f.StreamID, f.ChunkIndex, err = parseStreamName(f.Stream)
	}
	var b blocks.Block
	if err == nil {
		b, err = c.nextChunk(f.StreamID, f.ChunkIndex)
	}
	if err == nil {
		defer b.Close()
		c.header = appendBlockHeader(c.header[:0], &f, b.Len)
		err = c.out.writeBlock(c.header, b)
		if err == nil {
			c.s.metrics.observeBlock(b.Len)
			return nil
		}
		if !errors.As(err, new(blockReadError)) {
			return err
		}
	}
	c.s.recordRequestFailure(c, kind, err)
	f.Type, f.Error = failure, err.Error()
	return c.out.writeFrame(f)
}

// appendBlockHeader appends the part of the response to request that precedes a block of size bytes. Clients use a
// StreamRequest for a block that they write to disk. Such a block follows the response frame instead of being part of it.
func appendBlockHeader(p []byte, request *shufflewire.Frame, size int64) []byte {
	if request.Type == shufflewire.StreamRequest {
		return shufflewire.AppendFrame(p, shufflewire.Frame{Type: shufflewire.StreamResponse, Stream: request.Stream, ByteCount: size})
	}
	return shufflewire.AppendChunkHeader(p, request.StreamID, request.ChunkIndex, size)
}

// maxStreamName is the maximum length of "<stream>_<chunk>", two decimal
// numbers.
const maxStreamName = 64

// parseStreamName parses the name in a StreamRequest, which has the form "<stream ID>_<chunk index>".
func parseStreamName(name string) (id int64, index int32, err error) {
	idText, indexText, ok := strings.Cut(name, "_")
	id, idErr := strconv.ParseInt(idText, 10, 64)
	n, indexErr := strconv.ParseInt(indexText, 10, 32)
	if !ok || idErr != nil || indexErr != nil || len(name) > maxStreamName {
		return 0, 0, fmt.Errorf("java.lang.IllegalArgumentException: Stream '%.64s' was not found.", name)
	}
	return id, int32(n), nil
}
