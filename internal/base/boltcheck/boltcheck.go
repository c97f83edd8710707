// Package boltcheck finds damage in bbolt files that would otherwise crash the process or go unnoticed.
package boltcheck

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

// When bbolt opens a file, it scans for free pages on a separate goroutine. If the file is damaged, that
// goroutine panics, or follows a cycle of pages until its stack overflows, and either crashes the process. So
// this package walks the same pages first. This is the file layout, with field sizes in bytes:
//
//	page             its number 8, type 2, number of elements 2, number of additional pages 4; elements; keys and values
//	element, branch  offset of its key from here 4, size of the key 4, number of a page 8
//	element, leaf    flags 4, offset of its key from here 4, size of the key 4, size of the value behind it 4
//	value, bucket    number of its first page 8, or 0 and the page at the end; sequence 8
//	pages 0 and 1    header 16, magic 4, version 4, page size 4, flags 4, a bucket 16, free pages 8, number of pages 8, transaction 8, checksum 8
const (
	boltHeader = 16 // size of the header of a page, an element and a bucket
	boltBranch = 1
	boltLeaf   = 2
	boltBucket = 1 // flag of an element
	boltMeta   = 56
	boltFree   = 16 // type of the page that lists the free ones
)

var (
	native      = binary.NativeEndian
	errChecksum = errors.New("wrong checksum")
	errPages    = errors.New("its page structure is inconsistent")
)

type boltFile struct {
	data  []byte
	size  uint64 // page size
	pages uint64 // number of pages, including free ones
	free  uint64 // the page that lists the free ones, or math.MaxUint64
	used  []bool // indexed by page number
	todo  []boltPage
}

// boltPage is a page whose keys must start with min, and be less than limit, unless those are nil.
type boltPage struct{ page, min, limit []byte }

// File returns an error if the pages of a file are damaged. It doesn't check the values.
func File(path string) error {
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
	_, err = Bytes(data)
	return err
}

// Bytes is like File for the contents of a file, so every error means damage. It also returns the size of all
// pages, which exceeds len(data) if free ones were cut off.
func Bytes(data []byte) (size int, err error) {
	if len(data) == 0 {
		return 0, nil
	}
	b := &boltFile{data: slices.Clip(data)}
	err = Recover(func() error { // an access outside the file or the page panics
		b.add(b.root(), nil, nil)
		for len(b.todo) > 0 {
			next := b.todo[len(b.todo)-1]
			b.todo = b.todo[:len(b.todo)-1]
			b.follow(next)
		}
		b.checkFreePages()
		return nil
	})
	if _, outside := errors.AsType[runtime.Error](err); outside {
		err = errors.New("it is cut off, or one of its pages is unreadable")
	}
	return int(b.pages * b.size), err
}

// FirstTransaction is the number of the first transaction after a file's creation.
const FirstTransaction = 2

// Transaction returns the number of the latest transaction in an intact file, or 0 if the file is missing or empty.
func Transaction(path string) (uint64, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var first, second [boltMeta]byte
	if _, err = f.ReadAt(first[:], boltHeader); errors.Is(err, io.EOF) {
		return 0, nil
	}
	if err == nil {
		_, err = f.ReadAt(second[:], int64(native.Uint32(first[8:]))+boltHeader)
	}
	return max(native.Uint64(first[48:]), native.Uint64(second[48:])), err
}

// Recover turns a panic or memory fault in f into an error. Code that maps a damaged file into memory causes both.
func Recover(f func() error) (err error) {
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

// root returns the root page of the latest transaction. It panics if a meta page is damaged, because bbolt
// would silently fall back to the previous transaction.
func (b *boltFile) root() (page uint64) {
	b.size = uint64(native.Uint32(b.data[boltHeader+8:]))
	latest := uint64(0)
	for i := range uint64(2) {
		meta := b.data[i*b.size+boltHeader:]
		sum := fnv.New64a()
		sum.Write(meta[:boltMeta])
		if sum.Sum64() != native.Uint64(meta[boltMeta:]) {
			panic(errChecksum)
		}
		if transaction := native.Uint64(meta[48:]); transaction >= latest {
			latest, page = transaction, native.Uint64(meta[16:])
			b.free = native.Uint64(meta[32:])
			b.pages = native.Uint64(meta[40:])
			b.used = make([]bool, min(b.pages, uint64(len(b.data))/b.size))
		}
	}
	b.used[0], b.used[1] = true, true
	return page
}

// add queues a page to be checked.
func (b *boltFile) add(number uint64, min, limit []byte) {
	b.todo = append(b.todo, boltPage{b.claim(number), min, limit})
}

// claim returns a page, to which nothing else may refer.
func (b *boltFile) claim(number uint64) []byte {
	page := b.data[number*b.size:]
	end := number + 1 + uint64(native.Uint32(page[12:]))
	for i := range b.used[number:end] {
		if b.used[number:][i] {
			panic(errPages)
		}
		b.used[number:][i] = true
	}
	if native.Uint64(page) != number {
		panic(errPages)
	}
	return b.data[number*b.size : end*b.size : end*b.size]
}

// checkFreePages makes sure that bbolt will not overwrite a page that is in use. All of those must have been claimed.
func (b *boltFile) checkFreePages() {
	if b.free == math.MaxUint64 {
		return
	}
	page := b.claim(b.free)
	if native.Uint16(page[8:]) != boltFree {
		panic(errPages)
	}
	count, numbers := uint64(native.Uint16(page[10:])), page[boltHeader:]
	if count == math.MaxUint16 { // the real count comes first
		count, numbers = native.Uint64(numbers), numbers[8:]
	}
	previous := uint64(1)
	for i := range count {
		number := native.Uint64(numbers[8*i:])
		if number <= previous || number >= b.pages || (number < uint64(len(b.used)) && b.used[number]) {
			panic(errPages)
		}
		previous = number
	}
}

// follow checks a page and queues the pages that it refers to.
func (b *boltFile) follow(p boltPage) {
	kind, count := native.Uint16(p.page[8:]), int(native.Uint16(p.page[10:]))
	if kind != boltLeaf && (kind != boltBranch || count == 0) {
		panic(errPages)
	}
	if count == 0 && len(bytes.TrimLeft(p.page[boltHeader:], "\x00")) > 0 { // it has elements after all
		panic(errPages)
	}
	last, next := p.min, boltHeader*(1+count) // the keys and values follow each other without gaps
	take := func(size []byte) []byte {
		from := next
		next += int(native.Uint32(size))
		return p.page[from:next:next] // a value may be a page itself
	}
	for i := range count {
		start := boltHeader * (1 + i)
		element, place := p.page[start:], p.page[start:]
		if kind == boltLeaf {
			place = element[4:]
		}
		if start+int(native.Uint32(place)) != next {
			panic(errPages)
		}
		key := take(place[4:])
		if order := bytes.Compare(last, key); (i > 0 && order >= 0) || (i == 0 && p.min != nil && order != 0) {
			panic(errPages)
		}
		last = key
		if kind == boltBranch {
			if i > 0 {
				b.todo[len(b.todo)-1].limit = key
			}
			b.add(native.Uint64(element[8:]), key, p.limit)
			continue
		}
		value := take(element[12:])
		if native.Uint32(element)&boltBucket == 0 {
			continue
		}
		if first := native.Uint64(value); first != 0 {
			if len(value) != boltHeader {
				panic(errPages)
			}
			b.add(first, nil, nil)
		} else {
			b.todo = append(b.todo, boltPage{value[boltHeader:], nil, nil})
		}
	}
	if p.limit != nil && bytes.Compare(last, p.limit) >= 0 {
		panic(errPages)
	}
}
