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

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/blocks"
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

const (
	maxIDLen         = 512
	maxManagerLen    = 4096
	executorOverhead = 512 // maps, pointers and headers around an executor's strings
)

// Executor is a registered executor. It is immutable; the pointer stays the same
// until the registration changes.
type Executor struct {
	App, ID        string
	Location       *blocks.Location
	ShuffleManager string
	app            *app
}

// Touch records activity of the executor's application. It is cheap.
func (e *Executor) Touch(now time.Time) { e.app.active.Store(now.UnixNano()) }

// app is the state of an application.
type app struct {
	executors     map[string]*Executor
	driver        bool          // RegisterDriver was received
	timeout       time.Duration // heartbeat timeout
	heard         bool          // registered or sent a heartbeat since this process started
	lastHeartbeat time.Time
	active        atomic.Int64 // last activity, Unix nanoseconds
}

// Registry stores the registrations. It is safe for concurrent use.
type Registry struct {
	cfg    Config
	now    func() time.Time
	db     *database // guarded by write
	opened time.Time

	write sync.Mutex // held across a change and its transaction, so memory and disk see the same order
	mu    sync.RWMutex
	apps  map[string]*app
	bytes int64
	count int

	removals map[string]Removal // by directory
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
	r.db, r.opened = db, r.now()
	each(db, bucketExecutors, r.restoreExecutor)
	each(db, bucketDrivers, r.restoreDriver)
	each(db, bucketRemovals, func(_ string, m Removal) { r.removals[m.Dir] = m })
	each(db, bucketSilences, func(id string, silence time.Duration) {
		if a := r.apps[id]; a != nil {
			a.active.Store(r.opened.Add(-silence).UnixNano())
		}
	})
	return r, nil
}

// SetAside returns the new name of the last damaged database that was renamed, or "". If it could not be
// renamed and was emptied instead, that is Config.Path.
func (r *Registry) SetAside() string {
	r.write.Lock()
	defer r.write.Unlock()
	if r.db.file == nil {
		return ""
	}
	return r.db.file.setAside
}

// Save stores how long each application has been silent, so that the orphan timeout continues from there after a
// crash. It also stores the changes that could not be written earlier. Call it regularly.
func (r *Registry) Save() error {
	r.write.Lock()
	defer r.write.Unlock()
	r.mu.RLock()
	now := r.now()
	for id, a := range r.apps {
		silence := a.silence(now)
		if healthy := a.heard && silence < a.timeout/2; healthy || !r.canBeOrphaned(a) { // these cause no writes
			r.db.delete(key{bucketSilences, id})
		} else {
			r.db.set(key{bucketSilences, id}, encode(silence))
		}
	}
	r.mu.RUnlock()
	return r.db.save()
}

// canDefer reports whether a failed write may be left for Save. The caller holds r.write.
func (r *Registry) canDefer() bool {
	return r.db.file == nil || r.cfg.DeferFailedWrites && !r.db.file.closed
}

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
	r.write.Lock()
	defer r.write.Unlock()
	return r.db.file.close()
}

func (r *Registry) restoreExecutor(name string, rec executorRecord) {
	app, id, ok := strings.Cut(name, "\x00")
	if !ok {
		return
	}
	loc, err := blocks.NewLocation(rec.LocalDirs, rec.SubDirs, r.cfg.AllowedDirs)
	if err != nil {
		return // the allowed directories have changed
	}
	copy(loc.IDs, rec.DirIDs) // a directory that was replaced meanwhile is not the executor's
	r.put(&Executor{App: app, ID: id, Location: loc, ShuffleManager: rec.ShuffleManager})
}

func (r *Registry) restoreDriver(id string, rec driverRecord) {
	if rec.TimeoutMs <= 0 {
		return // the record is damaged
	}
	a := r.app(id)
	a.driver, a.timeout = true, time.Duration(rec.TimeoutMs)*time.Millisecond
}

// app returns an application, and creates it if necessary. The caller holds r.mu, or
// has exclusive access.
func (r *Registry) app(id string) *app {
	a := r.apps[id]
	if a == nil {
		a = &app{executors: map[string]*Executor{}}
		a.active.Store(r.now().UnixNano())
		r.apps[id] = a
		r.bytes += executorOverhead
	}
	return a
}

func (e *Executor) size() int64 {
	n := executorOverhead + len(e.App) + len(e.ID) + len(e.ShuffleManager)
	for _, d := range e.Location.Dirs {
		n += len(d) + 64
	}
	return int64(n)
}

func (r *Registry) put(e *Executor) {
	a := r.app(e.App)
	if old := a.executors[e.ID]; old != nil {
		r.bytes -= old.size()
		r.count--
	}
	e.app = a
	a.executors[e.ID] = e
	a.active.Store(r.now().UnixNano())
	r.bytes += e.size()
	r.count++
}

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
func (r *Registry) RegisterExecutor(appID, execID string, dirs []string, subDirs int, manager string, uid int) (replaced *Executor, err error) {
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
	r.write.Lock()
	defer r.write.Unlock()
	old, _ := r.Executor(appID, execID)
	if old != nil && old.Location.Equal(loc) && old.ShuffleManager == manager {
		old.Touch(r.now())
		return nil, nil
	}
	r.mu.RLock()
	full := r.cfg.MaxBytes > 0 && r.bytes+e.size()+executorOverhead > r.cfg.MaxBytes
	taken := r.taken(loc, appID)
	r.mu.RUnlock()
	if taken {
		return nil, fmt.Errorf("%w: another application has registered one of these directories", ErrInvalid)
	}
	if full {
		return nil, fmt.Errorf("%w: the limit of %d bytes is reached; raise spark.shuffle.service.registrations.maxSize", ErrFull, r.cfg.MaxBytes)
	}
	rec := executorRecord{LocalDirs: loc.Dirs, SubDirs: subDirs, ShuffleManager: manager, DirIDs: loc.IDs}
	if err := r.db.store(changes{executorKey(appID, execID): encode(rec), {bucketSilences, appID}: nil}); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.put(e)
	return old, nil
}

// taken reports whether another application has registered one of these directories. The
// caller holds r.mu.
func (r *Registry) taken(loc *blocks.Location, appID string) bool {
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

// Executor returns a registration.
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
	timeoutMs = min(timeoutMs, int64(1<<62/time.Millisecond))
	r.write.Lock()
	defer r.write.Unlock()
	r.mu.RLock()
	a := r.apps[appID]
	full := a == nil && r.cfg.MaxBytes > 0 && r.bytes+executorOverhead > r.cfg.MaxBytes
	r.mu.RUnlock()
	if full {
		return false, fmt.Errorf("%w: the limit of %d bytes is reached; raise spark.shuffle.service.registrations.maxSize", ErrFull, r.cfg.MaxBytes)
	}
	c := changes{{bucketDrivers, appID}: encode(driverRecord{TimeoutMs: timeoutMs}), {bucketSilences, appID}: nil}
	if err := r.storeOrDefer(c); err != nil { // a driver that is refused sends no heartbeats
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	a = r.app(appID)
	known = a.driver
	a.driver, a.timeout = true, time.Duration(timeoutMs)*time.Millisecond
	a.heartbeat(r.now())
	return known, nil
}

// Counts returns the number of applications and of executors.
func (r *Registry) Counts() (apps, executors int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.apps), r.count
}
