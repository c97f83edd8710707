package registry

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

// Errors of a Registry. They are wrapped with details that clients may see.
var (
	// ErrFull means that the limit for registrations is reached; nothing was stored.
	ErrFull = errors.New("too many registrations")
	// ErrInvalid means that a request is invalid; nothing was stored.
	ErrInvalid = errors.New("invalid registration")
	// ErrStorage means that the database could not be written; nothing was stored.
	ErrStorage = errors.New("registration cannot be stored")
)

// Config configures a Registry.
type Config struct {
	// Path is the database file; empty keeps everything in memory.
	Path string
	// OrphanTimeout removes applications that were restored from disk and have been
	// silent since; zero keeps them forever.
	OrphanTimeout time.Duration
	// OrphanUnregistered also applies OrphanTimeout to applications whose driver
	// never registered, which is normal outside Mesos.
	OrphanUnregistered bool
	// AllowedDirs, if not empty, restricts local dirs to these directories.
	AllowedDirs []string
	// MaxBytes is an approximate limit on the memory for registrations. Default 64 MiB; negative means no limit.
	MaxBytes int64
	// DeferFailedWrites keeps cleanup working on a full disk. RegisterDriver, RemoveExpired, Remove with cleanup and Done
	// then take effect even if the database cannot be written, and leave the write to [Registry.Save].
	DeferFailedWrites bool
	// Now is the clock; nil means time.Now.
	Now func() time.Time
}

// Limits and estimates for registrations, in bytes.
const (
	maxIDLen         = 512  // the maximum length of an application's or an executor's ID
	maxManagerLen    = 4096 // the maximum length of the shuffle manager's class name
	executorOverhead = 512  // maps, pointers and headers around an executor's strings; also charged for each application
	dirOverhead      = 64   // charged for each local dir, in addition to its path
)

// Executor is a registered executor. It is immutable; the pointer stays the same
// until the registration changes.
type Executor struct {
	App, ID        string
	Location       *blocks.Location
	ShuffleManager string
	app            *app
}

// Touch records activity of the executor's application, which postpones the orphan timeout. It takes no lock, so it is
// cheap.
func (e *Executor) Touch(now time.Time) { e.app.lastActive.Store(now.UnixNano()) }

// app is the state of an application. Registry.mu guards all fields except lastActive.
type app struct {
	executors       map[string]*Executor // by executor ID
	hasDriver       bool                 // the driver has registered, possibly before a restart
	timeout         time.Duration        // the driver's heartbeat timeout; 0 without a driver
	heardFromDriver bool                 // the driver has registered or sent a heartbeat since Open
	lastHeartbeat   time.Time            // valid if heardFromDriver is set
	lastActive      atomic.Int64         // last registration, heartbeat or Touch, in Unix nanoseconds
}

// Registry stores the registrations. It is safe for concurrent use.
type Registry struct {
	cfg      Config
	now      func() time.Time
	db       *database // guarded by writeMu
	openedAt time.Time

	// writeMu is held across a change and its transaction, so that memory and disk see changes in the same order. It is
	// acquired before mu.
	writeMu sync.Mutex
	// mu guards the fields below. It is never held during disk I/O, so lookups and heartbeats don't wait for the disk.
	mu            sync.RWMutex
	apps          map[string]*app // by application ID
	bytes         int64           // estimated memory of apps, for Config.MaxBytes
	executorCount int             // over all applications

	removals map[string]Removal // directories that are waiting to be deleted, by path
}

// Open restores the state from the database. Its errors tell the operator what to do. A damaged database is
// renamed; see [Registry.SetAside].
func Open(cfg Config) (*Registry, error) {
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, 64<<20)
	r := &Registry{cfg: cfg, now: cfg.Now, apps: map[string]*app{}, removals: map[string]Removal{}}
	if r.now == nil {
		r.now = time.Now
	}
	db, err := openDatabase(cfg.Path)
	if err != nil {
		return nil, err
	}
	r.db = db
	r.openedAt = r.now()
	forEachRecord(db, bucketExecutors, r.restoreExecutor)
	forEachRecord(db, bucketDrivers, r.restoreDriver)
	forEachRecord(db, bucketRemovals, func(_ string, m Removal) { r.removals[m.Dir] = m })
	// Backdate each application's last activity by its saved silence. The time for which the registry was closed does
	// not count.
	forEachRecord(db, bucketSilences, func(id string, silence time.Duration) {
		if a := r.apps[id]; a != nil {
			a.lastActive.Store(r.openedAt.Add(-silence).UnixNano())
		}
	})
	return r, nil
}

// SetAside returns the new name of the last damaged database that was renamed, or "". If it could not be
// renamed and was emptied instead, that is Config.Path.
func (r *Registry) SetAside() string {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	if r.db.file == nil {
		return ""
	}
	return r.db.file.asidePath
}

// Save stores how long each application has been silent, so that the orphan timeout continues from there after a
// crash. It also stores the changes that could not be written earlier. Call it regularly.
func (r *Registry) Save() error {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	r.mu.RLock()
	now := r.now()
	for id, a := range r.apps {
		silence := a.silence(now)
		// Store no silence for an application that is healthy or cannot be orphaned. Its record then stays absent, and
		// causes no write.
		if healthy := a.heardFromDriver && silence < a.timeout/2; healthy || !r.canBeOrphaned(a) {
			r.db.delete(key{bucketSilences, id})
		} else {
			r.db.set(key{bucketSilences, id}, encode(silence))
		}
	}
	r.mu.RUnlock()
	return r.db.save()
}

// canDefer reports whether a failed write may be left for Save. The caller must hold r.writeMu.
func (r *Registry) canDefer() bool {
	return r.db.file == nil || (r.cfg.DeferFailedWrites && !r.db.file.closed)
}

// storeOrDefer writes c to the database. If that fails and canDefer allows it, c is left for Save, and the result is
// nil. The caller must hold r.writeMu.
func (r *Registry) storeOrDefer(c changes) error {
	if !r.canDefer() {
		return r.db.store(c)
	}
	r.db.storeEventually(c)
	return nil
}

// Close saves what it can, and closes the database.
func (r *Registry) Close() error {
	if r.db.file == nil {
		return nil
	}
	_ = r.Save() // a failure is no worse than a crash
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	return r.db.file.close()
}

// restoreExecutor adds an executor from the database during Open. name is the name in its executorKey. A record that is
// no longer valid is skipped.
func (r *Registry) restoreExecutor(name string, rec executorRecord) {
	appID, id, ok := strings.Cut(name, "\x00")
	if !ok {
		return
	}
	loc, err := blocks.NewLocation(rec.LocalDirs, rec.SubDirs, r.cfg.AllowedDirs)
	if err != nil {
		return // the allowed directories have changed
	}
	// Use the IDs from the time of the registration: a directory that has been replaced since is not the executor's.
	copy(loc.IDs, rec.DirIDs)
	r.putExecutor(&Executor{App: appID, ID: id, Location: loc, ShuffleManager: rec.ShuffleManager})
}

// restoreDriver adds a driver from the database during Open. It leaves heardFromDriver unset, so the heartbeat timeout
// does not apply until the driver is heard from again.
func (r *Registry) restoreDriver(id string, rec driverRecord) {
	if rec.TimeoutMs <= 0 {
		return // the record is damaged
	}
	a := r.getOrCreateApp(id)
	a.hasDriver, a.timeout = true, time.Duration(rec.TimeoutMs)*time.Millisecond
}

// getOrCreateApp returns the application with the given ID, and creates it if necessary. The caller must hold r.mu for
// writing, or have exclusive access to r.
func (r *Registry) getOrCreateApp(id string) *app {
	a := r.apps[id]
	if a == nil {
		a = &app{executors: map[string]*Executor{}}
		a.lastActive.Store(r.now().UnixNano())
		r.apps[id] = a
		r.bytes += executorOverhead
	}
	return a
}

// size estimates the memory that the registration occupies, in bytes.
func (e *Executor) size() int64 {
	n := executorOverhead + len(e.App) + len(e.ID) + len(e.ShuffleManager)
	for _, d := range e.Location.Dirs {
		n += len(d) + dirOverhead
	}
	return int64(n)
}

// putExecutor adds e to the state in memory, in place of any earlier registration of the same executor. The caller must
// hold r.mu for writing, or have exclusive access to r.
func (r *Registry) putExecutor(e *Executor) {
	a := r.getOrCreateApp(e.App)
	if old := a.executors[e.ID]; old != nil {
		r.bytes -= old.size()
		r.executorCount--
	}
	e.app = a
	a.executors[e.ID] = e
	a.lastActive.Store(r.now().UnixNano())
	r.bytes += e.size()
	r.executorCount++
}

// checkID validates the ID of an application or an executor; what names it in the error. A zero byte is not allowed,
// because executorKey uses it as the separator.
func checkID(what, id string) error {
	if id == "" || len(id) > maxIDLen || slices.Contains([]byte(id), 0) {
		return fmt.Errorf("%w: %s has %d bytes; it must have 1 to %d, without a zero byte", ErrInvalid, what, len(id), maxIDLen)
	}
	return nil
}

// RegisterExecutor stores where an executor keeps its files, and replaces its
// previous registration. Once it returns nil, the registration survives a crash. It
// also returns the previous registration if that was different. uid is the user that the
// executor runs as, who must own the directories; -1 if unknown.
func (r *Registry) RegisterExecutor(
	appID, execID string, dirs []string, subDirs int, manager string, uid int,
) (replaced *Executor, err error) {
	if err := cmp.Or(checkID("application id", appID), checkID("executor id", execID)); err != nil {
		return nil, err
	}
	if len(manager) > maxManagerLen {
		return nil, fmt.Errorf("%w: the name of the shuffle manager is too long (%d bytes)", ErrInvalid, len(manager))
	}
	loc, err := blocks.NewLocation(dirs, subDirs, r.cfg.AllowedDirs)
	if err == nil {
		err = loc.CheckOwner(uid)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	e := &Executor{App: appID, ID: execID, Location: loc, ShuffleManager: manager}
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	old, _ := r.Executor(appID, execID)
	if old != nil && old.Location.Equal(loc) && old.ShuffleManager == manager {
		old.Touch(r.now())
		return nil, nil
	}
	r.mu.RLock()
	full := r.cfg.MaxBytes > 0 && r.bytes+e.size()+executorOverhead > r.cfg.MaxBytes
	taken := r.isTakenByOtherApp(loc, appID)
	r.mu.RUnlock()
	if taken {
		return nil, fmt.Errorf("%w: another application has registered one of these directories", ErrInvalid)
	}
	if full {
		return nil, fmt.Errorf("%w: the limit of %d bytes is reached; raise spark.shuffle.service.registrations.maxSize",
			ErrFull, r.cfg.MaxBytes)
	}
	rec := executorRecord{LocalDirs: loc.Dirs, SubDirs: subDirs, ShuffleManager: manager, DirIDs: loc.IDs}
	if err := r.db.store(changes{executorKey(appID, execID): encode(rec), {bucketSilences, appID}: nil}); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.putExecutor(e)
	return old, nil
}

// isTakenByOtherApp reports whether an application other than appID has registered one of the directories of loc. The
// caller must hold r.mu.
func (r *Registry) isTakenByOtherApp(loc *blocks.Location, appID string) bool {
	for id, a := range r.apps {
		if id == appID {
			continue
		}
		for _, e := range a.executors {
			if loc.Overlaps(e.Location) {
				return true
			}
		}
	}
	return false
}

// Executor returns the registration of an application's executor, or false if there is none.
func (r *Registry) Executor(appID, execID string) (*Executor, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	a := r.apps[appID]
	if a == nil {
		return nil, false
	}
	e, ok := a.executors[execID]
	return e, ok
}

// RegisterDriver starts the heartbeat timeout of an application. known reports
// whether its driver was already registered. The registration survives a restart.
func (r *Registry) RegisterDriver(appID string, timeoutMs int64) (known bool, err error) {
	if err := checkID("application id", appID); err != nil {
		return false, err
	}
	if timeoutMs <= 0 {
		return false, fmt.Errorf("%w: heartbeat timeout of %d ms; it must be positive", ErrInvalid, timeoutMs)
	}
	timeoutMs = min(timeoutMs, int64(1<<62/time.Millisecond)) // so that it fits into a time.Duration
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	r.mu.RLock()
	a := r.apps[appID]
	full := a == nil && r.cfg.MaxBytes > 0 && r.bytes+executorOverhead > r.cfg.MaxBytes
	r.mu.RUnlock()
	if full {
		return false, fmt.Errorf("%w: the limit of %d bytes is reached; raise spark.shuffle.service.registrations.maxSize",
			ErrFull, r.cfg.MaxBytes)
	}
	c := changes{{bucketDrivers, appID}: encode(driverRecord{TimeoutMs: timeoutMs}), {bucketSilences, appID}: nil}
	if err := r.storeOrDefer(c); err != nil { // deferred if possible, because a refused driver sends no heartbeats
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	a = r.getOrCreateApp(appID)
	known = a.hasDriver
	a.hasDriver, a.timeout = true, time.Duration(timeoutMs)*time.Millisecond
	a.recordHeartbeat(r.now())
	return known, nil
}

// Counts returns the number of applications and of executors.
func (r *Registry) Counts() (apps, executors int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.apps), r.executorCount
}
