package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

// The buckets of the database. Values are JSON.
const (
	bucketMeta      = "meta"
	bucketExecutors = "executors" // by application, a zero byte and executor
	bucketDrivers   = "drivers"   // by application
	bucketRemovals  = "removals"  // by directory
	bucketSilences  = "silences"  // by application: nanoseconds since its last activity
)

var (
	// recordBuckets are the buckets whose contents a database keeps in memory.
	recordBuckets = []string{bucketExecutors, bucketDrivers, bucketRemovals, bucketSilences}

	// keyVersion is the key in bucketMeta for the file's format version. formatVersion must be increased with any
	// change that older releases would misread.
	keyVersion    = []byte("version")
	formatVersion = []byte("1")
)

// Errors of Open.
var (
	// ErrVersion is wrapped if a newer release has written the database.
	ErrVersion = errors.New("database has another format")
	// ErrLocked is wrapped if another process has opened the database.
	ErrLocked = errors.New("database is in use")
)

// executorRecord is a value in bucketExecutors. DirIDs is parallel to LocalDirs.
type executorRecord struct {
	LocalDirs      []string       `json:"localDirs"`
	SubDirs        int            `json:"subDirsPerLocalDir"`
	ShuffleManager string         `json:"shuffleManager"`
	DirIDs         []blocks.DirID `json:"dirIds"`
}

// driverRecord is a value in bucketDrivers.
type driverRecord struct {
	TimeoutMs int64 `json:"timeoutMs"`
}

// key identifies a record by its bucket and its key within that bucket.
type key struct{ bucket, name string }

// executorKey returns the key of an executor's record. With an empty id, it is the prefix of all the application's
// executors.
func executorKey(app, id string) key { return key{bucketExecutors, app + "\x00" + id} }

// database keeps a copy in memory of all records that belong in the file. The file lags behind while it cannot be
// written, and catches up in one transaction. A damaged file is replaced from the copy. The caller must serialize all
// calls.
type database struct {
	file    *file          // nil if there is no file, in which case no records are kept either
	records map[key][]byte // encoded as JSON
	unsaved map[key]bool   // the records that were set or deleted since the last commit
}

// openDatabase loads the records from the file at path, or returns a database without a file if path is empty. A
// damaged file is set aside, and the database starts empty. A lack of space to create the file is not an error, because
// each commit tries again.
func openDatabase(path string) (*database, error) {
	d := &database{records: map[key][]byte{}, unsaved: map[key]bool{}}
	if path == "" {
		return d, nil
	}
	d.file = &file{path: path}
	err := d.file.transact(readOnly, d.read)
	if errors.Is(err, errDamaged) { // transact has discarded the file, so the second read creates an empty one
		clear(d.records)
		err = d.file.transact(readOnly, d.read)
	}
	if err != nil && !errors.Is(err, errNoSpace) {
		return nil, errors.Join(fmt.Errorf("registrations in %s: %w", path, err), d.file.close())
	}
	_ = d.commit() // marks a new file with its version; if this fails, the next commit does it
	return d, nil
}

// read checks the file's format version, and loads its records into d.records.
func (d *database) read(tx *bbolt.Tx) error {
	if meta := tx.Bucket([]byte(bucketMeta)); meta != nil {
		if err := checkVersion(meta.Get(keyVersion)); err != nil {
			return err
		}
	}
	for _, name := range recordBuckets {
		bucket := tx.Bucket([]byte(name))
		if bucket == nil {
			continue
		}
		c := bucket.Cursor()
		for k, v := c.First(); k != nil; k, v = c.Next() {
			d.records[key{name, string(k)}] = bytes.Clone(v)
		}
	}
	return nil
}

// checkVersion accepts formatVersion, and the missing version of a new file. Any other number yields ErrVersion, and
// anything else errDamaged.
func checkVersion(v []byte) error {
	if v == nil || bytes.Equal(v, formatVersion) {
		return nil
	}
	if _, err := strconv.Atoi(string(v)); err != nil {
		return fmt.Errorf("%w: version %.20q", errDamaged, v)
	}
	return fmt.Errorf("%w: version %q, this release reads %q; use the release that wrote it, or another data directory",
		ErrVersion, v, formatVersion)
}

// forEachRecord calls f for the records in a bucket. It skips any that it cannot parse, because one
// executor's bad record is no reason to reject the rest.
func forEachRecord[T any](d *database, bucket string, f func(name string, record T)) {
	for k, raw := range d.records {
		var record T
		if k.bucket == bucket && json.Unmarshal(raw, &record) == nil {
			f(k.name, record)
		}
	}
}

// encode returns the JSON encoding of record.
func encode(record any) []byte {
	raw, _ := json.Marshal(record) // records contain only strings and integers
	return raw
}

// set changes a record for the next save. A nil value deletes it.
func (d *database) set(k key, raw []byte) {
	if d.file == nil || bytes.Equal(d.records[k], raw) {
		return
	}
	d.records[k] = raw
	d.unsaved[k] = true
	if raw == nil {
		delete(d.records, k)
	}
}

// delete removes a record in memory; the next save removes it from the file.
func (d *database) delete(k key) { d.set(k, nil) }

// changes maps keys to their new values. As in set, a nil value deletes the record.
type changes map[key][]byte

// deletionOfApp returns the changes that delete an application's driver, silence and executors.
func (d *database) deletionOfApp(app string) changes {
	c := changes{{bucketDrivers, app}: nil, {bucketSilences, app}: nil}
	prefix := executorKey(app, "")
	for k := range d.records {
		if k.bucket == prefix.bucket && strings.HasPrefix(k.name, prefix.name) {
			c[k] = nil
		}
	}
	return c
}

// apply makes the changes in memory, and returns the changes that would undo them.
func (d *database) apply(c changes) changes {
	undo := changes{}
	for k, raw := range c {
		undo[k] = d.records[k]
		d.set(k, raw)
	}
	return undo
}

// store applies c and makes it durable. If the write fails, it undoes c and returns the error.
func (d *database) store(c changes) error {
	undo := d.apply(c)
	err := d.save()
	if err != nil {
		d.apply(undo)
	}
	return err
}

// storeEventually applies c and tries to make it durable. If the write fails, c stays in effect, and is left for the
// next save.
func (d *database) storeEventually(c changes) {
	d.apply(c)
	_ = d.save() // Registry.Save tries again, and reports the error
}

// save commits the unsaved records, if there are any.
func (d *database) save() error {
	if len(d.unsaved) == 0 {
		return nil
	}
	return d.commit()
}

// commit writes the unsaved records in one transaction. If the file turns out to be damaged, it writes all records to a
// new one. The error wraps ErrStorage.
func (d *database) commit() error {
	err := d.file.transact(readWrite, d.write)
	if errors.Is(err, errDamaged) { // the file that replaces it needs every record
		for k := range d.records {
			d.unsaved[k] = true
		}
		err = d.file.transact(readWrite, d.write)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	clear(d.unsaved)
	return nil
}

// write stores the unsaved records in tx, along with the format version.
func (d *database) write(tx *bbolt.Tx) error {
	for k := range d.unsaved {
		bucket, err := tx.CreateBucketIfNotExists([]byte(k.bucket))
		if err != nil {
			return err
		}
		if raw, ok := d.records[k]; ok {
			err = bucket.Put([]byte(k.name), raw)
		} else {
			err = bucket.Delete([]byte(k.name))
		}
		if err != nil {
			return err
		}
	}
	meta, err := tx.CreateBucketIfNotExists([]byte(bucketMeta))
	if err != nil {
		return err
	}
	return meta.Put(keyVersion, formatVersion)
}
