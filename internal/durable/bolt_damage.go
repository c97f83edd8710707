package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"slices"

	"golang.org/x/sys/unix"
)

// This file finds damage in bbolt files that would otherwise crash the process or go unnoticed.

// When bbolt opens a file, it scans for free pages on a separate goroutine. If the file is damaged, that
// goroutine panics, or follows a cycle of pages until its stack overflows, and either crashes the process. So
// the checks here walk the same pages first. This is the file layout, with field sizes in bytes:
//
//	page             its number 8, type 2, number of elements 2, number of additional pages 4; elements; keys and values
//	element, branch  offset of its key from here 4, size of the key 4, number of a page 8
//	element, leaf    flags 4, offset of its key from here 4, size of the key 4, size of the value behind it 4
//	value, bucket    number of its first page 8, or 0 and the page at the end; sequence 8
//	meta page        header 16, magic 4, version 4, page size 4, flags 4, root bucket 16, freelist page 8,
//	                 number of pages 8, transaction 8, checksum 8
//
// Pages 0 and 1 are the meta pages, which transactions overwrite in turn.
const (
	headerSize   = 16 // the size of a page header; an element and a bucket header have the same size
	branchPage   = 1  // page type
	leafPage     = 2  // page type
	bucketFlag   = 1  // set in a leaf element whose value is a bucket
	metaSize     = 56 // the size of the meta fields that the checksum covers
	freelistPage = 16 // type of the page that lists the free pages
)

// Offsets of the fields of a page header, and of the meta fields, which follow the header of a meta page.
const (
	pageTypeOffset     = 8
	elementCountOffset = 10
	overflowOffset     = 12 // the number of additional pages

	metaPageSizeOffset  = 8
	metaRootOffset      = 16
	metaFreelistOffset  = 32
	metaPageCountOffset = 40
	metaTxOffset        = 48
)

var (
	native      = binary.NativeEndian // bbolt writes its structs as they are in memory
	errChecksum = errors.New("wrong checksum")
	errPages    = errors.New("its page structure is inconsistent")
)

// checker walks the B+trees of one file. It keeps its own stack of pages rather than recursing, and visits each page at
// most once, so it ends on any input. Its methods report damage by panicking, with errPages, errChecksum or an index
// out of range, and CheckBoltBytes turns the panic into an error.
type checker struct {
	data      []byte
	pageSize  uint64 // in bytes
	pageCount uint64 // number of pages, including free ones
	freelist  uint64 // number of the freelist page, or math.MaxUint64 if the file has none
	claimed   []bool // by page number: whether the walk has found a reference to the page
	pending   []pendingPage
}

// pendingPage is a page that has yet to be checked, with the bounds that its parent sets. Its first key must equal min,
// and all its keys must be less than limit. A nil bound is not checked.
type pendingPage struct{ page, min, limit []byte }

// CheckBoltFile returns an error if the page structure of the bbolt file at path is damaged, or if the file cannot be read. It
// doesn't check the values. A missing or empty file is not an error.
func CheckBoltFile(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil || st.Size() == 0 {
		return err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(data) }() // only fails if there is no such mapping
	_, err = CheckBoltBytes(data)
	return err
}

// CheckBoltBytes is like CheckBoltFile for the contents of a file, so every error means damage. It also returns the size of all pages,
// which exceeds len(data) if free pages were truncated from the end.
func CheckBoltBytes(data []byte) (size int, err error) {
	if len(data) == 0 {
		return 0, nil
	}
	b := &checker{data: slices.Clip(data)}
	err = RecoverBolt(func() error { // an access outside the file or the page panics
		b.enqueue(b.readMeta(), nil, nil)
		for len(b.pending) > 0 {
			next := b.pending[len(b.pending)-1]
			b.pending = b.pending[:len(b.pending)-1]
			b.checkPage(next)
		}
		b.checkFreelist()
		return nil
	})
	if _, outside := errors.AsType[runtime.Error](err); outside {
		err = errors.New("it is cut off, or one of its pages is unreadable")
	}
	return int(b.pageCount * b.pageSize), err
}

// FirstBoltTransaction is the number of the first transaction after a file's creation.
const FirstBoltTransaction = 2

// BoltTransaction returns the number of the latest transaction in an intact file, or 0 if the file is missing or empty.
func BoltTransaction(path string) (uint64, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var first, second [metaSize]byte
	if _, err = f.ReadAt(first[:], headerSize); errors.Is(err, io.EOF) {
		return 0, nil
	}
	if err == nil {
		_, err = f.ReadAt(second[:], int64(native.Uint32(first[metaPageSizeOffset:]))+headerSize)
	}
	return max(native.Uint64(first[metaTxOffset:]), native.Uint64(second[metaTxOffset:])), err
}

// RecoverBolt calls f, and turns a panic or a memory fault in it into an error. Code that maps a damaged file into memory
// can cause both. Goroutines that f starts are not covered.
func RecoverBolt(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			var ok bool
			if err, ok = p.(error); !ok {
				err = fmt.Errorf("%v", p)
			}
		}
	}()
	return f()
}

// readMeta initializes the checker from the meta page of the latest transaction, and returns the number of the root
// page. It panics if either meta page is damaged, because bbolt would silently fall back to the previous transaction.
func (b *checker) readMeta() (root uint64) {
	b.pageSize = uint64(native.Uint32(b.data[headerSize+metaPageSizeOffset:]))
	latest := uint64(0)
	for i := range uint64(2) {
		meta := b.data[i*b.pageSize+headerSize:]
		sum := fnv.New64a()
		sum.Write(meta[:metaSize])
		if sum.Sum64() != native.Uint64(meta[metaSize:]) {
			panic(errChecksum)
		}
		if transaction := native.Uint64(meta[metaTxOffset:]); transaction >= latest {
			latest, root = transaction, native.Uint64(meta[metaRootOffset:])
			b.freelist = native.Uint64(meta[metaFreelistOffset:])
			b.pageCount = native.Uint64(meta[metaPageCountOffset:])
			b.claimed = make([]bool, min(b.pageCount, uint64(len(b.data))/b.pageSize))
		}
	}
	b.claimed[0], b.claimed[1] = true, true
	return root
}

// enqueue claims a page and queues it for checkPage. min and limit are as in pendingPage.
func (b *checker) enqueue(number uint64, min, limit []byte) {
	b.pending = append(b.pending, pendingPage{b.claim(number), min, limit})
}

// claim marks a page and its additional pages as used, and returns their bytes. It panics if one of them is already
// used, which rules out cycles, or if the page's header has another number.
func (b *checker) claim(number uint64) []byte {
	page := b.data[number*b.pageSize:]
	end := number + 1 + uint64(native.Uint32(page[overflowOffset:]))
	for i := range b.claimed[number:end] {
		if b.claimed[number:][i] {
			panic(errPages)
		}
		b.claimed[number:][i] = true
	}
	if native.Uint64(page) != number {
		panic(errPages)
	}
	return b.data[number*b.pageSize : end*b.pageSize : end*b.pageSize]
}

// checkFreelist verifies that the freelist is sorted and lists no page that is in use, which bbolt would overwrite. It
// must run after the walk has claimed all reachable pages.
func (b *checker) checkFreelist() {
	if b.freelist == math.MaxUint64 {
		return
	}
	page := b.claim(b.freelist)
	if native.Uint16(page[pageTypeOffset:]) != freelistPage {
		panic(errPages)
	}
	count, numbers := uint64(native.Uint16(page[elementCountOffset:])), page[headerSize:]
	if count == math.MaxUint16 { // the count is too large for the header, and precedes the list
		count, numbers = native.Uint64(numbers), numbers[8:]
	}
	previous := uint64(1) // the meta pages are never free
	for i := range count {
		number := native.Uint64(numbers[8*i:])
		if number <= previous || number >= b.pageCount || (number < uint64(len(b.claimed)) && b.claimed[number]) {
			panic(errPages)
		}
		previous = number
	}
}

// checkPage verifies the layout and the key order of a branch or leaf page, and queues its children and nested buckets.
func (b *checker) checkPage(p pendingPage) {
	kind, count := native.Uint16(p.page[pageTypeOffset:]), int(native.Uint16(p.page[elementCountOffset:]))
	if kind != leafPage && (kind != branchPage || count == 0) {
		panic(errPages)
	}
	if count == 0 && len(bytes.TrimLeft(p.page[headerSize:], "\x00")) > 0 { // an empty leaf must be all zeros
		panic(errPages)
	}
	lastKey, next := p.min, headerSize*(1+count) // the keys and values follow each other without gaps
	// take consumes the next key or value, given the field that holds its size.
	take := func(size []byte) []byte {
		from := next
		next += int(native.Uint32(size))
		return p.page[from:next:next] // limit the capacity, because a value may hold an inline page
	}
	for i := range count {
		start := headerSize * (1 + i)
		// keyRef begins with the offset and the size of the key. In a leaf element, they follow the flags.
		element, keyRef := p.page[start:], p.page[start:]
		if kind == leafPage {
			keyRef = element[4:]
		}
		if start+int(native.Uint32(keyRef)) != next {
			panic(errPages)
		}
		key := take(keyRef[4:])
		// Keys must be strictly ascending, and the first must be the one under which the parent lists this page.
		if order := bytes.Compare(lastKey, key); (i > 0 && order >= 0) || (i == 0 && p.min != nil && order != 0) {
			panic(errPages)
		}
		lastKey = key
		if kind == branchPage {
			if i > 0 {
				b.pending[len(b.pending)-1].limit = key // this key is the upper bound of the previous child
			}
			b.enqueue(native.Uint64(element[8:]), key, p.limit)
			continue
		}
		value := take(element[12:])
		if native.Uint32(element)&bucketFlag == 0 {
			continue
		}
		if rootPage := native.Uint64(value); rootPage != 0 {
			if len(value) != headerSize {
				panic(errPages)
			}
			b.enqueue(rootPage, nil, nil)
		} else { // an inline bucket, whose page follows its header
			b.pending = append(b.pending, pendingPage{value[headerSize:], nil, nil})
		}
	}
	if p.limit != nil && bytes.Compare(lastKey, p.limit) >= 0 {
		panic(errPages)
	}
}
