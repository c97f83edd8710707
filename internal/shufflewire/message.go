package shufflewire

import (
	"fmt"
)

// Tag is the first byte of a message, its type.
type Tag int8

// The tags of Spark's BlockTransferMessage.Type. Spark 2.2 knows 0 to 5.
const (
	TagOpenBlocks              Tag = 0
	TagUploadBlock             Tag = 1
	TagRegisterExecutor        Tag = 2
	TagStreamHandle            Tag = 3
	TagRegisterDriver          Tag = 4
	TagHeartbeat               Tag = 5
	TagUploadBlockStream       Tag = 6 // since 2.4
	TagRemoveBlocks            Tag = 7 // since 3.0, like all up to 11
	TagBlocksRemoved           Tag = 8
	TagFetchShuffleBlocks      Tag = 9
	TagGetLocalDirs            Tag = 10
	TagLocalDirs               Tag = 11
	TagPushBlockStream         Tag = 12 // since 3.2, like all up to 18
	TagFinalizeShuffleMerge    Tag = 13
	TagMergeStatuses           Tag = 14
	TagFetchShuffleBlockChunks Tag = 15
	TagDiagnoseCorruption      Tag = 16
	TagCorruptionCause         Tag = 17
	TagBlockPushReturnCode     Tag = 18
	TagRemoveShuffleMerge      Tag = 19 // since 3.3
	tagCount                       = 20
)

// tagNames has Spark's name for each Tag.
var tagNames = [tagCount]string{
	"OpenBlocks", "UploadBlock", "RegisterExecutor", "StreamHandle", "RegisterDriver", "ShuffleServiceHeartbeat",
	"UploadBlockStream", "RemoveBlocks", "BlocksRemoved", "FetchShuffleBlocks", "GetLocalDirsForExecutors",
	"LocalDirsForExecutors", "PushBlockStream", "FinalizeShuffleMerge", "MergeStatuses", "FetchShuffleBlockChunks",
	"DiagnoseCorruption", "CorruptionCause", "BlockPushReturnCode", "RemoveShuffleMerge",
}

// String returns Spark's name of the message.
func (t Tag) String() string {
	if t >= 0 && t < tagCount {
		return tagNames[t]
	}
	return fmt.Sprintf("Tag(%d)", int8(t))
}

// Message is one of the message structs of this package. In all of them, AppID is the ID of a Spark application, and
// ExecID that of the executor whose files the message is about.
type Message interface {
	// Tag returns the type of the message.
	Tag() Tag
	// append appends the encoded fields of the message, without its tag, to p.
	append(p []byte) []byte
}

// AppendMessage appends m as the body of an RPC or one-way frame.
func AppendMessage(p []byte, m Message) []byte { return m.append(append(p, byte(m.Tag()))) }

// DecodeMessage decodes the body of an RPC or one-way frame. Strings are
// copied; [OpenBlocks].BlockIDs alias body. Errors wrap [ErrMalformed].
func DecodeMessage(body []byte) (Message, error) {
	d := decoder{p: body}
	tag := Tag(d.i8("message tag"))
	if d.err != nil {
		return nil, d.err
	}
	if tag < 0 || tag >= tagCount {
		return nil, fmt.Errorf("%w: Unknown message type: %d", ErrMalformed, int8(tag))
	}
	m := decodeFields(&d, tag)
	if err := d.end(tag.String()); err != nil {
		return nil, err
	}
	return m, nil
}

// decodeFields decodes the fields of a message with the given tag, and leaves any error in d. The fields of each
// composite literal are in their order on the wire, because Go evaluates the calls from left to right.
func decodeFields(d *decoder, tag Tag) Message {
	switch tag {
	case TagOpenBlocks:
		return OpenBlocks{AppID: d.string("app id"), ExecID: d.string("executor id"), BlockIDs: d.stringList("block ids")}
	case TagRegisterExecutor:
		return RegisterExecutor{
			AppID: d.string("app id"), ExecID: d.string("executor id"), LocalDirs: d.strings("local dirs"),
			SubDirs: d.i32("sub-directories"), ShuffleManager: d.string("shuffle manager"),
		}
	case TagStreamHandle:
		return StreamHandle{StreamID: d.i64("stream id"), NumChunks: d.i32("chunks")}
	case TagRegisterDriver:
		return RegisterDriver{AppID: d.string("app id"), HeartbeatTimeoutMs: d.i64("heartbeat timeout")}
	case TagHeartbeat:
		return Heartbeat{AppID: d.string("app id")}
	case TagRemoveBlocks:
		return RemoveBlocks{AppID: d.string("app id"), ExecID: d.string("executor id"), BlockIDs: d.strings("block ids")}
	case TagBlocksRemoved:
		return BlocksRemoved{N: d.i32("removed blocks")}
	case TagFetchShuffleBlocks:
		return decodeFetchShuffleBlocks(d)
	case TagGetLocalDirs:
		return GetLocalDirs{AppID: d.string("app id"), ExecIDs: d.strings("executor ids")}
	case TagLocalDirs:
		return decodeLocalDirs(d)
	case TagDiagnoseCorruption:
		return DiagnoseCorruption{
			AppID: d.string("app id"), ExecID: d.string("executor id"), ShuffleID: d.i32("shuffle"),
			MapID: d.i64("map"), ReduceID: d.i32("reduce"), Checksum: d.i64("checksum"), Algorithm: d.string("algorithm"),
		}
	case TagCorruptionCause:
		return CorruptionCause{Cause: Cause(d.i8("cause"))}
	}
	rest := d.take(len(d.p), "fields")
	return Unsupported{Type: tag, Fields: rest}
}

// OpenBlocks requests a stream of blocks by name (all versions of Spark; since
// 3.0 only for RDD blocks, unless spark.shuffle.useOldFetchProtocol is set).
type OpenBlocks struct {
	AppID, ExecID string
	BlockIDs      StringList // the names of the blocks, in the order of the stream's chunks
}

// RegisterExecutor registers where an executor keeps its files.
type RegisterExecutor struct {
	AppID, ExecID  string
	LocalDirs      []string // absolute paths of the block manager's directories
	SubDirs        int32    // subdirectories per local dir, Spark's default is 64
	ShuffleManager string   // the class name of the executor's shuffle manager
}

// StreamHandle is the response to OpenBlocks and FetchShuffleBlocks.
type StreamHandle struct {
	StreamID  int64 // names the stream in requests for its chunks
	NumChunks int32 // chunks are numbered from 0, and must be fetched in order
}

// RegisterDriver (Mesos) announces that the application's driver will send heartbeats, and sets their timeout in
// milliseconds.
type RegisterDriver struct {
	AppID              string
	HeartbeatTimeoutMs int64 // after this much silence, the service removes the application
}

// Heartbeat (Mesos) reports that the application's driver is alive. One-way.
type Heartbeat struct{ AppID string }

// RemoveBlocks asks to delete files of an executor.
type RemoveBlocks struct {
	AppID, ExecID string
	BlockIDs      []string // the names of the blocks, which are also those of their files
}

// BlocksRemoved is the response to RemoveBlocks. N is the number of files that were deleted.
type BlocksRemoved struct{ N int32 }

// FetchShuffleBlocks requests a stream of shuffle blocks by number. The blocks
// of MapIDs[i] are the next ReduceCounts[i] entries of ReduceIDs. With Batch,
// there are exactly two entries: the range [start, end) of one contiguous
// chunk.
type FetchShuffleBlocks struct {
	AppID, ExecID string
	ShuffleID     int32   // the shuffle to which all the blocks belong
	MapIDs        []int64 // the map tasks that wrote the blocks
	ReduceCounts  []int32 // parallel to MapIDs
	ReduceIDs     []int32 // the reduce partitions of all maps, concatenated
	Batch         bool    // each map has a range of partitions instead of a list
}

// NewFetchShuffleBlocks returns a request for the reduce ids reduces[i] of each map maps[i]. It flattens reduces into
// ReduceCounts and ReduceIDs.
func NewFetchShuffleBlocks(app, exec string, shuffle int32, maps []int64, reduces [][]int32, batch bool) FetchShuffleBlocks {
	m := FetchShuffleBlocks{AppID: app, ExecID: exec, ShuffleID: shuffle, MapIDs: maps, Batch: batch}
	for _, r := range reduces {
		m.ReduceCounts = append(m.ReduceCounts, int32(len(r)))
		m.ReduceIDs = append(m.ReduceIDs, r...)
	}
	return m
}

// GetLocalDirs asks for the directories of executors on the same host.
type GetLocalDirs struct {
	AppID   string
	ExecIDs []string
}

// LocalDirs is the response to GetLocalDirs: Dirs[i] belongs to ExecIDs[i].
type LocalDirs struct {
	ExecIDs []string
	Dirs    [][]string
}

// DiagnoseCorruption asks why a block does not match the checksum that its
// reader computed. ShuffleID, MapID and ReduceID identify the block.
type DiagnoseCorruption struct {
	AppID, ExecID string
	ShuffleID     int32
	MapID         int64
	ReduceID      int32
	Checksum      int64  // of the bytes that the reader has received
	Algorithm     string // ADLER32, CRC32 or CRC32C
}

// Cause says where a block was corrupted.
type Cause int8

// The causes, with their numbers on the wire.
const (
	CauseDisk                 Cause = iota // the file does not match its writer's checksum
	CauseNetwork                           // the file is intact, but the reader received something else
	CauseUnknown                           // there is no checksum to compare with
	CauseChecksumPass                      // all checksums agree
	CauseUnsupportedAlgorithm              // the reader's algorithm is unknown
)

// CorruptionCause is the response to DiagnoseCorruption.
type CorruptionCause struct{ Cause Cause }

// Unsupported is a message that Spark defines but an external service does not
// support, because it is for push-based shuffle or for executors.
type Unsupported struct {
	Type   Tag    // the message's tag
	Fields []byte // the undecoded bytes after the tag; aliases the body
}

// The methods below implement Message.

func (OpenBlocks) Tag() Tag         { return TagOpenBlocks }
func (RegisterExecutor) Tag() Tag   { return TagRegisterExecutor }
func (StreamHandle) Tag() Tag       { return TagStreamHandle }
func (RegisterDriver) Tag() Tag     { return TagRegisterDriver }
func (Heartbeat) Tag() Tag          { return TagHeartbeat }
func (RemoveBlocks) Tag() Tag       { return TagRemoveBlocks }
func (BlocksRemoved) Tag() Tag      { return TagBlocksRemoved }
func (FetchShuffleBlocks) Tag() Tag { return TagFetchShuffleBlocks }
func (GetLocalDirs) Tag() Tag       { return TagGetLocalDirs }
func (LocalDirs) Tag() Tag          { return TagLocalDirs }
func (DiagnoseCorruption) Tag() Tag { return TagDiagnoseCorruption }
func (CorruptionCause) Tag() Tag    { return TagCorruptionCause }
func (m Unsupported) Tag() Tag      { return m.Type }

func (m OpenBlocks) append(p []byte) []byte {
	p = appendString(appendString(p, m.AppID), m.ExecID)
	return append(appendI32(p, int32(m.BlockIDs.n)), m.BlockIDs.raw...)
}

func (m RegisterExecutor) append(p []byte) []byte {
	p = appendStrings(appendString(appendString(p, m.AppID), m.ExecID), m.LocalDirs)
	return appendString(appendI32(p, m.SubDirs), m.ShuffleManager)
}

func (m StreamHandle) append(p []byte) []byte {
	return appendI32(appendI64(p, m.StreamID), m.NumChunks)
}

func (m RegisterDriver) append(p []byte) []byte {
	return appendI64(appendString(p, m.AppID), m.HeartbeatTimeoutMs)
}

func (m Heartbeat) append(p []byte) []byte { return appendString(p, m.AppID) }

func (m RemoveBlocks) append(p []byte) []byte {
	return appendStrings(appendString(appendString(p, m.AppID), m.ExecID), m.BlockIDs)
}

func (m BlocksRemoved) append(p []byte) []byte { return appendI32(p, m.N) }

func (m GetLocalDirs) append(p []byte) []byte {
	return appendStrings(appendString(p, m.AppID), m.ExecIDs)
}

func (m DiagnoseCorruption) append(p []byte) []byte {
	p = appendI32(appendString(appendString(p, m.AppID), m.ExecID), m.ShuffleID)
	p = appendI64(appendI32(appendI64(p, m.MapID), m.ReduceID), m.Checksum)
	return appendString(p, m.Algorithm)
}

func (m CorruptionCause) append(p []byte) []byte { return append(p, byte(m.Cause)) }
func (m Unsupported) append(p []byte) []byte     { return append(p, m.Fields...) }

// decodeFetchShuffleBlocks decodes a FetchShuffleBlocks message. On the wire, each map has its own array of reduce IDs.
// They are decoded into one slice, so that the number of allocations does not grow with the number of maps.
func decodeFetchShuffleBlocks(d *decoder) FetchShuffleBlocks {
	m := FetchShuffleBlocks{
		AppID: d.string("app id"), ExecID: d.string("executor id"),
		ShuffleID: d.i32("shuffle"), MapIDs: d.i64s("map ids"),
	}
	listCount := d.count(4, "reduce id lists")
	if d.err == nil && listCount != len(m.MapIDs) {
		d.fail("%d map ids but %d reduce id lists", len(m.MapIDs), listCount)
	}
	if d.err != nil {
		return m
	}
	m.ReduceCounts = make([]int32, 0, listCount)
	m.ReduceIDs = make([]int32, 0, (len(d.p)-4*listCount)/4) // exact if the frame is well-formed
	for i := 0; i < listCount && d.err == nil; i++ {
		n := d.count(4, "reduce ids")
		m.ReduceIDs = d.appendI32s(m.ReduceIDs, n, "reduce ids")
		m.ReduceCounts = append(m.ReduceCounts, int32(n))
	}
	m.Batch = d.bool("batch flag")
	return m
}

func (m FetchShuffleBlocks) append(p []byte) []byte {
	p = appendI32(appendString(appendString(p, m.AppID), m.ExecID), m.ShuffleID)
	p = appendI32(p, int32(len(m.MapIDs)))
	for _, id := range m.MapIDs {
		p = appendI64(p, id)
	}
	p = appendI32(p, int32(len(m.ReduceCounts)))
	rest := m.ReduceIDs
	for _, n := range m.ReduceCounts {
		p = appendI32s(p, rest[:n])
		rest = rest[n:]
	}
	return appendBool(p, m.Batch)
}

// decodeLocalDirs decodes a LocalDirs message. On the wire, the executor IDs are followed by the number of directories
// of each executor, and then by one array with all the directories.
func decodeLocalDirs(d *decoder) LocalDirs {
	m := LocalDirs{ExecIDs: d.strings("executor ids")}
	counts := d.i32s("directory counts")
	dirs := d.strings("directories")
	if d.err == nil && len(counts) != len(m.ExecIDs) {
		d.fail("%d executors but %d directory counts", len(m.ExecIDs), len(counts))
	}
	for _, n := range counts {
		if d.err != nil || n < 0 || int(n) > len(dirs) {
			d.fail("directory counts do not match the directories")
			return m
		}
		m.Dirs = append(m.Dirs, dirs[:n])
		dirs = dirs[n:]
	}
	return m
}

func (m LocalDirs) append(p []byte) []byte {
	p = appendI32(appendStrings(p, m.ExecIDs), int32(len(m.Dirs)))
	total := 0
	for _, dirs := range m.Dirs {
		p = appendI32(p, int32(len(dirs)))
		total += len(dirs)
	}
	p = appendI32(p, int32(total))
	for _, dirs := range m.Dirs {
		for _, dir := range dirs {
			p = appendString(p, dir)
		}
	}
	return p
}
