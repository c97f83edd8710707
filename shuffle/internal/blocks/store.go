package blocks

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Errors of a Store. Their texts contain file names without directories, because
// clients see them.
var (
	// ErrNotFound is wrapped if a file is missing or cannot be opened.
	ErrNotFound = errors.New("Failed to open file")
	// ErrBadIndex is wrapped if an index lacks the requested partition or
	// contradicts its data file.
	ErrBadIndex = errors.New("bad shuffle index")
)

// Config limits a Store.
type Config struct {
	IndexCacheBytes int64 // spark.shuffle.service.index.cache.size
	OpenFiles       int   // index and data files kept open between requests
}

// indexOverhead is the per-entry overhead that Spark assumes for its cache, in bytes.
const indexOverhead = 176

// Store finds and reads blocks. It is safe for concurrent use.
type Store struct {
	cfg    Config
	sweeps atomic.Int64 // number of calls of Sweep; the coarse clock for file.lastUsed

	// mu guards the three caches.
	mu      sync.Mutex
	indexes *lru[mapKey, *index]    // contents of index files, weighted by their size in bytes
	files   *lru[fileKey, *file]    // open index and data files; the cache holds one reference to each
	roots   *lru[rootKey, *os.Root] // open local directories

	hits, misses atomic.Int64 // count lookups in the index cache
}

// mapKey identifies the output of one map task. loc is compared by address, so a new registration of an executor never
// finds the cache entries of the old one.
type mapKey struct {
	loc     *Location
	shuffle int32
	mapID   int64
}

// rootKey identifies one of an executor's directories.
type rootKey struct {
	loc      *Location
	dirIndex int // into loc.Dirs
}

// fileKey identifies one of the two files of a map task's output.
type fileKey struct {
	mapKey
	isIndex bool // the index file rather than the data file
}

func (k mapKey) indexFile() fileKey { return fileKey{mapKey: k, isIndex: true} }
func (k mapKey) dataFile() fileKey  { return fileKey{mapKey: k} }

// index is a shuffle index file. The file is an array of big-endian 64-bit offsets into the data file, and reduce
// partition i extends from offset i to offset i+1. An index is immutable once it is loaded.
type index struct {
	path  string
	stamp fileStamp // the file's stamp when it was loaded
	raw   []byte    // the file's contents; nil if they are too large for the cache
	name  string    // the file's name without its directory
}

// fileStamp identifies a version of a file. It changes whenever the file is rewritten or replaced.
type fileStamp struct {
	dev, ino     uint64
	size         int64
	mtime, ctime unix.Timespec
}

func stampOf(st *unix.Stat_t) fileStamp {
	return fileStamp{uint64(st.Dev), st.Ino, st.Size, st.Mtim, st.Ctim} //nolint:unconvert // Dev has 32 bits on macOS
}

// NewStore returns an empty store.
func NewStore(cfg Config) *Store {
	s := &Store{cfg: cfg}
	s.indexes = newLRU[mapKey, *index](cfg.IndexCacheBytes, nil)
	s.files = newLRU[fileKey](int64(cfg.OpenFiles), (*file).release)
	// An executor has far fewer directories than files, so this cache is smaller, but it holds at least one.
	s.roots = newLRU[rootKey](int64(cfg.OpenFiles/8+1), func(r *os.Root) { r.Close() })
	return s
}

// Stats holds a Store's cumulative counters and its current size.
type Stats struct {
	IndexHits, IndexMisses int64 // lookups in the index cache
	IndexBytes             int64 // the size of the index cache
	OpenFiles              int64 // index and data files that the cache keeps open
}

// Stats returns the current counters.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Stats{s.hits.Load(), s.misses.Load(), s.indexes.weight, s.files.weight}
}

// Close releases all cached files. Blocks that are in use stay valid.
func (s *Store) Close() {
	s.Forget(nil)
}

// Forget evicts an executor's files from the cache, or all files if loc is nil, so that deleted files free their
// disk space.
func (s *Store) Forget(loc *Location) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.indexes.removeIf(func(k mapKey, _ *index) bool { return loc == nil || k.loc == loc })
	s.files.removeIf(func(k fileKey, _ *file) bool { return loc == nil || k.loc == loc })
	s.roots.removeIf(func(k rootKey, _ *os.Root) bool { return loc == nil || k.loc == loc })
}

// Sweep closes cached files that have been deleted, which would still occupy disk space, and those that have not been
// used since the previous sweep. It also closes all cached directories.
func (s *Store) Sweep() {
	thisSweep := s.sweeps.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roots.removeIf(func(rootKey, *os.Root) bool { return true })
	s.files.removeIf(func(_ fileKey, f *file) bool {
		var st unix.Stat_t
		return f.lastUsed.Load() < thisSweep-1 || f.stat(&st) != nil || st.Nlink == 0
	})
}

// SweepInterval is how often Sweep should be called.
const SweepInterval = 10 * time.Second

// Shuffle returns the bytes of the reduce partitions [start, end) of a map
// task's output. The caller closes the block.
func (s *Store) Shuffle(loc *Location, shuffle int32, mapID int64, start, end int32) (Block, error) {
	key := mapKey{loc, shuffle, mapID}
	idx, err := s.getIndex(key)
	if err != nil {
		return Block{}, err
	}
	from, to, err := s.partitionRange(loc, idx, start, end)
	if err != nil || from == to {
		return Block{}, err // an empty block needs no data file
	}
	f, size, err := s.getDataFile(key)
	if err != nil {
		return Block{}, err
	}
	if to > size {
		f.release()
		return Block{}, fmt.Errorf("%w: %s expects %d bytes, but its data file has %d", ErrBadIndex, idx.name, to, size)
	}
	return Block{file: f, Off: from, Len: to - from}, nil
}

// RDD returns a cached partition, which is a complete file. The caller closes
// the block.
func (s *Store) RDD(loc *Location, id RDDID) (Block, error) {
	f, st, err := s.openFile(loc, id.Name())
	if err != nil {
		return Block{}, fmt.Errorf("%w: %s", ErrNotFound, id.Name())
	}
	return Block{file: f, Len: st.Size}, nil
}

// getIndex returns the index of a map task's output, from the cache if the file has not changed, and otherwise from
// disk. A newly loaded index is cached unless it is too large, and its file is kept open for isIndexCurrent.
func (s *Store) getIndex(key mapKey) (*index, error) {
	s.mu.Lock()
	idx, ok := s.indexes.get(key)
	s.mu.Unlock()
	if ok && s.isIndexCurrent(key, idx) {
		s.hits.Add(1)
		return idx, nil
	}
	s.misses.Add(1)
	idx, f, err := s.loadIndex(key)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.indexes.remove(key)
		return nil, err
	}
	if idx.raw == nil {
		f.release()
		return idx, nil
	}
	s.cacheFile(key.indexFile(), f)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.indexes.put(key, idx, int64(len(idx.raw))+indexOverhead)
	return idx, nil
}

// isIndexCurrent reports whether a cached index still matches its file. If the file is still open, it uses the
// descriptor, which is three times as fast as using the path.
func (s *Store) isIndexCurrent(key mapKey, idx *index) bool {
	var st unix.Stat_t
	if f := s.cachedFile(key.indexFile()); f != nil {
		err := f.stat(&st)
		f.release()
		if err == nil && st.Nlink > 0 { // without links, the file was deleted or replaced, so check the path
			return stampOf(&st) == idx.stamp
		}
	}
	return unix.Lstat(idx.path, &st) == nil && stampOf(&st) == idx.stamp
}

// cachedFile returns the open file for key, or nil if it is not cached. The caller must release the file.
func (s *Store) cachedFile(key fileKey) *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok := s.files.get(key)
	if !ok {
		return nil
	}
	f.refs.Add(1)
	f.lastUsed.Store(s.sweeps.Load())
	return f
}

// cacheFile adds f to the cache, which takes over one of the caller's references.
func (s *Store) cacheFile(key fileKey, f *file) {
	f.lastUsed.Store(s.sweeps.Load())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files.put(key, f, 1)
}

// loadIndex opens an index file, and reads its contents if they fit into the cache. It also returns the open file,
// which the caller must release.
func (s *Store) loadIndex(key mapKey) (*index, *file, error) {
	name := shuffleFileName(key.shuffle, key.mapID, "index")
	dir, rel := key.loc.Find(name)
	f, st, err := s.openFile(key.loc, name)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	idx := &index{path: filepath.Join(dir, rel), stamp: stampOf(&st), name: name}
	switch {
	case st.Size < 16 || st.Size%8 != 0: // an index has at least two offsets, of 8 bytes each
		err = fmt.Errorf("%w: %s has %d bytes", ErrBadIndex, name, st.Size)
	case st.Size+indexOverhead <= s.cfg.IndexCacheBytes:
		idx.raw = make([]byte, st.Size)
		if _, err = (Block{file: f, Len: st.Size}).ReadAt(idx.raw, 0); err != nil {
			err = fmt.Errorf("%w: %s: %w", ErrBadIndex, name, err)
		}
	}
	if err != nil {
		f.release()
		return nil, nil, err
	}
	return idx, f, nil
}

// partitionRange returns the byte range [from, to) that the reduce partitions [start, end) occupy in the data file.
func (s *Store) partitionRange(loc *Location, idx *index, start, end int32) (from, to int64, err error) {
	partitions := idx.stamp.size/8 - 1
	if start < 0 || end < start || int64(end) > partitions {
		return 0, 0, fmt.Errorf("%w: partitions %d to %d are not in %s, which has %d", ErrBadIndex, start, end, idx.name, partitions)
	}
	if idx.raw != nil {
		from, to = int64(binary.BigEndian.Uint64(idx.raw[8*int(start):])), int64(binary.BigEndian.Uint64(idx.raw[8*int(end):]))
	} else if from, to, err = s.readOffsets(loc, idx, start, end); err != nil {
		return 0, 0, err
	}
	if from < 0 || to < from {
		return 0, 0, fmt.Errorf("%w: %s has invalid offsets: start %d, end %d", ErrBadIndex, idx.name, from, to)
	}
	return from, to, nil
}

// readOffsets reads only the offsets with the numbers start and end from an index file. It is for an index that is
// larger than the whole cache.
func (s *Store) readOffsets(loc *Location, idx *index, start, end int32) (from, to int64, err error) {
	f, st, err := s.openFile(loc, idx.name)
	if err != nil {
		return 0, 0, fmt.Errorf("%w: %s", ErrNotFound, idx.name)
	}
	defer f.release()
	var raw [16]byte
	whole := Block{file: f, Len: st.Size}
	if _, err = whole.ReadAt(raw[:8], 8*int64(start)); err == nil {
		_, err = whole.ReadAt(raw[8:], 8*int64(end))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, 0, fmt.Errorf("%w: %s: %w", ErrBadIndex, idx.name, err)
	}
	return int64(binary.BigEndian.Uint64(raw[:])), int64(binary.BigEndian.Uint64(raw[8:])), nil
}

// getRoot returns the i-th directory of loc, and opens it if it is not cached. The cache owns the result, and may close
// it at any time, so the caller must be prepared for os.ErrClosed.
func (s *Store) getRoot(loc *Location, i int) (*os.Root, error) {
	s.mu.Lock()
	root, ok := s.roots.get(rootKey{loc, i})
	s.mu.Unlock()
	if ok {
		return root, nil
	}
	root, err := loc.open(i)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roots.put(rootKey{loc, i}, root, 1)
	return root, nil
}

// getDataFile returns the open data file of a map task's output, and its current size. The caller must release the
// file.
func (s *Store) getDataFile(key mapKey) (*file, int64, error) {
	var st unix.Stat_t
	if f := s.cachedFile(key.dataFile()); f != nil {
		if f.stat(&st) == nil && st.Nlink > 0 {
			return f, st.Size, nil
		}
		f.release() // deleted or replaced meanwhile
	}
	name := shuffleFileName(key.shuffle, key.mapID, "data")
	f, st, err := s.openFile(key.loc, name)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.files.remove(key.dataFile())
		return nil, 0, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	f.refs.Add(1) // one for the caller, one for the cache
	s.cacheFile(key.dataFile(), f)
	return f, st.Size, nil
}
