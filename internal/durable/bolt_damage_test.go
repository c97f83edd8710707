package durable

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

const pageSize = 1024

// sample returns a file with a list of free pages, and a bucket whose root is a branch.
func sample(t *testing.T) (data []byte, branch uint64) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageSize, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	writeErr := db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("bucket"))
		for i := 10; i < 30 && err == nil; i++ {
			err = b.Put(fmt.Append(nil, "key", i), make([]byte, 100))
		}
		return err
	})
	readErr := db.View(func(tx *bbolt.Tx) error {
		branch = uint64(tx.Bucket([]byte("bucket")).Root())
		return nil
	})
	data, err = os.ReadFile(path)
	if err := errors.Join(writeErr, readErr, err, CheckBoltFile(path)); err != nil {
		t.Fatal(err)
	}
	return data, branch
}

func TestEachKindOfDamageIsFound(t *testing.T) {
	intact, number := sample(t)
	data := bytes.Clone(intact)
	page := func(n uint64) []byte { return data[n*pageSize:][:pageSize] }
	file := &checker{data: data}
	root, branch := page(file.readMeta()), page(number)
	free, leaf := page(file.freelist), page(native.Uint64(branch[headerSize+8:]))
	firstKey, lastKey := leaf[bytes.Index(leaf, []byte("key")):], leaf[bytes.LastIndex(leaf, []byte("key")):]
	lastFree := free[headerSize+8*(native.Uint16(free[10:])-1):]
	for name, damage := range map[string]func(){
		"a wrong first meta page":         func() { page(0)[headerSize+metaSize]++ },
		"a wrong second meta page":        func() { page(1)[headerSize+metaSize]++ },
		"a page with another's number":    func() { leaf[0]++ },
		"a page that covers the next":     func() { native.PutUint32(leaf[12:], 1) },
		"a page of an unknown type":       func() { clear(leaf[8:]) },
		"an empty branch":                 func() { clear(branch[10:]) },
		"a leaf that hides its elements":  func() { clear(leaf[10:12]) },
		"a key at another offset":         func() { leaf[headerSize+4]++ },
		"keys that are out of order":      func() { copy(lastKey, "key00") },
		"a key before its page's range":   func() { copy(firstKey, "key00") },
		"a key after its page's range":    func() { copy(lastKey, "key99") },
		"a bucket of the wrong size":      func() { native.PutUint32(root[headerSize+12:], headerSize+1) },
		"a free list of another type":     func() { native.PutUint16(free[8:], leafPage) },
		"a page that is free twice":       func() { copy(lastFree, free[headerSize:][:8]) },
		"a free page beyond the end":      func() { native.PutUint64(lastFree, file.pageCount) },
		"a free page that is also in use": func() { native.PutUint64(lastFree, number) },
	} {
		copy(data, intact)
		damage()
		if _, err := CheckBoltBytes(data); err == nil {
			t.Errorf("a file with %s is accepted", name)
		}
	}
}

// bbolt may copy a small bucket to the heap. A pointer beyond that copy crashes the garbage collector.
func TestASmallBucketMustEndWithinItsValue(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageSize, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	writeErr := db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("small"))
		if err != nil {
			return err
		}
		return b.Put([]byte("key"), []byte("value"))
	})
	data, err := os.ReadFile(path)
	if err := errors.Join(writeErr, err, CheckBoltFile(path)); err != nil {
		t.Fatal(err)
	}
	native.PutUint32(data[bytes.Index(data, []byte("keyvalue"))-8:], 100) // the size of the key
	if _, err := CheckBoltBytes(data); err == nil {
		t.Error("the file is accepted")
	}
}

// bbolt's own assertions panic with a string.
func TestAnyPanicBecomesAnError(t *testing.T) {
	if RecoverBolt(func() error { panic("assertion failed") }) == nil {
		t.Error("got no error")
	}
}
