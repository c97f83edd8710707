package blocks

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
)

// This file parses Spark's block IDs, and builds the names of the files that hold the blocks.

// ErrBadName is wrapped if a block id has an unsupported format.
var ErrBadName = errors.New("bad block id")

// ShuffleID identifies a shuffle block. Spark writes it as shuffle_<shuffle>_<map>_<reduce>.
type ShuffleID struct {
	Shuffle int32
	Map     int64
	Reduce  int32
}

// RDDID identifies a cached partition of an RDD. Spark writes it as rdd_<rdd>_<split>.
type RDDID struct{ RDD, Split int32 }

// Name returns the block's ID as text, which is also the name of its file.
func (id RDDID) Name() string { return fmt.Sprintf("rdd_%d_%d", id.RDD, id.Split) }

// IsRDD reports whether a block ID names a cached partition. A request's first block determines the kind of all
// its blocks.
func IsRDD(id []byte) bool { return bytes.HasPrefix(id, []byte("rdd_")) }

// ParseShuffle parses the id of a shuffle block, each of whose numbers must fit into an int32. It allocates nothing on
// success. Errors wrap ErrBadName.
func ParseShuffle(id []byte) (ShuffleID, error) {
	rest, ok := bytes.CutPrefix(id, []byte("shuffle_"))
	if !ok {
		return ShuffleID{}, fmt.Errorf("%w: Unexpected block id format: %.100q", ErrBadName, id)
	}
	shuffle, rest, shuffleOK := cutNumber(rest)
	mapID, rest, mapOK := cutNumber(rest)
	reduce, rest, reduceOK := cutNumber(rest)
	if !shuffleOK || !mapOK || !reduceOK || len(rest) > 0 {
		return ShuffleID{}, fmt.Errorf("%w: Unexpected shuffle block id format: %.100q", ErrBadName, id)
	}
	return ShuffleID{Shuffle: shuffle, Map: int64(mapID), Reduce: reduce}, nil
}

// ParseRDD parses the id of a cached partition. Errors wrap ErrBadName.
func ParseRDD(id []byte) (RDDID, error) {
	rest, _ := bytes.CutPrefix(id, []byte("rdd_"))
	rdd, rest, rddOK := cutNumber(rest)
	split, rest, splitOK := cutNumber(rest)
	if !IsRDD(id) || !rddOK || !splitOK || len(rest) > 0 {
		return RDDID{}, fmt.Errorf("%w: Unexpected block id format: %.100q", ErrBadName, id)
	}
	return RDDID{rdd, split}, nil
}

// cutNumber parses the non-negative decimal int32 at the start of p, which extends to the next '_' or to the end. rest
// is what follows the '_'.
func cutNumber(p []byte) (v int32, rest []byte, ok bool) {
	digits, rest, _ := bytes.Cut(p, []byte("_"))
	var n int64
	for _, c := range digits {
		if c < '0' || c > '9' || n > 1<<31 {
			return 0, nil, false
		}
		n = 10*n + int64(c-'0')
	}
	return int32(n), rest, len(digits) > 0 && n < 1<<31
}

// shuffleFileName returns the name of one of a map task's files, shuffle_<shuffle>_<mapID>_0.<suffix>. The reduce ID in
// the name is always 0, because the file covers all reduce partitions.
func shuffleFileName(shuffle int32, mapID int64, suffix string) string {
	p := append(make([]byte, 0, 48), "shuffle_"...)
	p = strconv.AppendInt(p, int64(shuffle), 10)
	p = strconv.AppendInt(append(p, '_'), mapID, 10)
	return string(append(append(p, "_0."...), suffix...))
}
