package upload

import (
	"errors"
	"fmt"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// Limits restricts uploads. All values are in bytes.
type Limits struct {
	File, User, Cluster int64 // the size of one file, and the totals of one user's files and of all files
	MinFree             int64 // disk space that uploads must leave free for the log
}

// LimitsOf reads the limits from a node's properties.
func LimitsOf(conf sparkconf.Conf) (Limits, error) {
	var errs []error
	readLimit := func(p *sparkconf.Property[int64]) int64 {
		bytes, err := p.Get(conf)
		errs = append(errs, err)
		return min(bytes, 1<<48) // sums of sizes must not overflow
	}
	l := Limits{
		File: readLimit(sparkconf.UploadMaxFileSize), User: readLimit(sparkconf.UploadMaxPerUser),
		Cluster: readLimit(sparkconf.UploadMaxTotal), MinFree: readLimit(sparkconf.UploadMinFreeDisk),
	}
	return l, errors.Join(errs...)
}

// storeElsewhere is the advice in the errors for a file that cannot be uploaded.
const storeElsewhere = "put the file on HTTP, HDFS or S3"

// ErrFileTooLarge is the ErrLimit for the size of a single file.
var ErrFileTooLarge = fmt.Errorf("%w", ErrLimit)

// check returns ErrLimit unless user may add the files in sizes, which maps hashes to sizes. Files that the user
// already has don't count. A File limit of 0 rejects even an empty file.
func (l Limits) check(v *fsm.View, user string, sizes map[string]int64) error {
	files, total := 0, int64(0)
	for hash, size := range sizes {
		if f, found := v.File(hash, user); found && f.Size == size {
			continue
		}
		if size > l.File || l.File == 0 {
			return fmt.Errorf("%w: a file has %s, and %s allows %s; %s",
				ErrFileTooLarge, units.FormatSize(size), sparkconf.UploadMaxFileSize.Name, units.FormatSize(l.File), storeElsewhere)
		}
		files, total = files+1, total+size
	}
	return explainLimit(v.CheckFileLimits(user, files, total, l.User, l.Cluster))
}

// explainLimit turns the state machine's rejection for an exceeded limit into ErrLimit, with advice for the user. It
// returns other errors unchanged.
func explainLimit(err error) error {
	if r, ok := errors.AsType[*fsm.RefusedError](err); ok && r.Code == fsm.CodeConflict {
		return fmt.Errorf("%w: %s; run 'ha-dispatcher files prune', %s, or ask an operator to raise %s or %s",
			ErrLimit, r.Message, storeElsewhere, sparkconf.UploadMaxPerUser.Name, sparkconf.UploadMaxTotal.Name)
	}
	return err
}

// The limits on the uploads that one node receives at the same time. Each upload takes memory on every member, and a
// connection to the member's Raft port.
const (
	maxPending        = 32
	maxPendingPerUser = 16
)

// pendingUploads tracks the uploads that this node is receiving from clients. They have no record yet, but already
// count against their users' limits. The zero value is ready to use.
type pendingUploads struct {
	mu    sync.Mutex // guards files
	files map[*fsm.File]bool
}

// admit registers the upload of f, if it is within the limits l together with the user's other pending uploads, and if
// not too many are in progress. The caller must call done when the upload has ended.
func (p *pendingUploads) admit(v *fsm.View, l Limits, f *fsm.File) (done func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sizes, numOfUser := map[string]int64{}, 0
	for other := range p.files {
		if other.User == f.User {
			sizes[other.SHA256] = other.Size
			numOfUser++
		}
	}
	sizes[f.SHA256] = f.Size
	if err := l.check(v, f.User, sizes); err != nil {
		return nil, err
	}
	if numOfUser >= maxPendingPerUser || len(p.files) >= maxPending {
		return nil, fmt.Errorf("%w: too many uploads are in progress", ErrUnavailable)
	}
	if p.files == nil {
		p.files = map[*fsm.File]bool{}
	}
	p.files[f] = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.files, f)
	}, nil
}
