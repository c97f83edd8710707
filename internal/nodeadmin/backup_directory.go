package nodeadmin

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// This file manages the directory of automatic backups, to which a Saver adds one at each interval.
//
// The directory is the only record: the names of its files say which backups are this node's, in which order they
// were saved, and when the next one is due. A restart therefore doesn't affect the schedule, and several nodes and
// clusters can share a directory.

// timeLayout is the format of TIME in a backup's name.
//
// The name of a backup has the form backup-TIME-CLUSTER-NODE-NUMBER-CHECKSUM.snap, where CLUSTER is the first eight
// characters of the cluster's ID.

const timeLayout = "20060102T150405Z"

var (
	// backupName matches the backups of any node and cluster. Its groups are the time and the number.
	backupName = regexp.MustCompile(`^backup-(\d{8}T\d{6}Z)-.+-(\d+)-[0-9a-f]{8}\.snap$`)
	// partialName matches the temporary files of durable.Write. Its group is the final name.
	partialName = regexp.MustCompile(`^\.(.+)\.\d+$`)
)

// series identifies the backups that one node saves of one cluster.
type series struct{ cluster, node string }

// entry is one backup of a series. Backups are ordered by number rather than by time, because clocks can jump.
type entry struct {
	number uint64
	at     time.Time
}

// name returns the file name of a backup. The name ends in a checksum over the cluster's full ID and the rest of the
// name, so that a file that someone else has named is never taken for part of the series, and deleted.
func (s series) name(e entry) string {
	stem := fmt.Sprintf("backup-%s-%.8s-%s-%06d", e.at.UTC().Format(timeLayout), s.cluster, url.QueryEscape(s.node), e.number)
	return fmt.Sprintf("%s-%08x.snap", stem, crc32.ChecksumIEEE([]byte(s.cluster+stem)))
}

// parse reverses name. ours is false if the name does not belong to the series.
func (s series) parse(name string) (_ entry, ours bool) {
	m := backupName.FindStringSubmatch(name)
	if m == nil {
		return entry{}, false
	}
	at, timeErr := time.Parse(timeLayout, m[1])
	number, numberErr := strconv.ParseUint(m[2], 10, 64)
	e := entry{number, at}
	return e, timeErr == nil && numberErr == nil && s.name(e) == name
}

// listing is what a directory holds, from the point of view of one series.
type listing struct {
	saved         []entry  // oldest first
	partial       []string // the names of temporary files that a crash has left behind
	otherClusters bool     // the directory has backups of another cluster
}

// list reads dir, which it creates if necessary.
func (s series) list(dir string) (l listing, _ error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return l, err
	}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if !f.Type().IsRegular() {
			continue
		}
		if e, ours := s.parse(f.Name()); ours {
			l.saved = append(l.saved, e)
		} else if m := partialName.FindStringSubmatch(f.Name()); m != nil {
			if _, ours := s.parse(m[1]); ours {
				l.partial = append(l.partial, f.Name())
			}
		} else if backupName.MatchString(f.Name()) && !strings.Contains(f.Name(), fmt.Sprintf("Z-%.8s-", s.cluster)) {
			l.otherClusters = true
		}
	}
	slices.SortStableFunc(l.saved, func(a, b entry) int { return cmp.Compare(a.number, b.number) })
	return l, err
}

// latest returns the backup with the highest number, or the zero entry if there is none.
func (l listing) latest() entry {
	if len(l.saved) == 0 {
		return entry{}
	}
	return l.saved[len(l.saved)-1]
}

// backupRemove deletes as many of the named files in dir as it can, and returns the first error. A missing file is not an
// error.
func backupRemove(dir string, names []string) (firstErr error) {
	for _, name := range names {
		if err := os.Remove(filepath.Join(dir, name)); firstErr == nil && !errors.Is(err, fs.ErrNotExist) {
			firstErr = err
		}
	}
	return firstErr
}
