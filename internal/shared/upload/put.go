package upload

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// uploadHold is how long a stored file waits for its record. It exceeds the timeouts between the two.
const uploadHold = time.Minute

// Check returns the hashes of the files that a user must upload, and keeps the others for another hour. sizes
// is by hash. It returns ErrLimit or ErrNoSpace if the uploads would be refused.
func (s *Store) Check(ctx context.Context, user string, sizes map[string]int64) ([]string, error) {
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Limits.check(v, user, sizes); err != nil {
		return nil, err
	}
	hashes := slices.Sorted(maps.Keys(sizes))
	var known []*fsmpb.File
	for _, hash := range hashes {
		if _, found := v.File(hash, user); found {
			known = append(known, &fsmpb.File{Sha256: hash, User: user})
		}
	}
	if len(known) > 0 {
		if err := s.propose(ctx, fsm.NumberUpdateFiles, &fsmpb.UpdateFiles{Renew: known}); err != nil {
			return nil, err
		}
		if v, err = s.view(ctx); err != nil { // some may have expired just before
			return nil, err
		}
	}
	nodes := s.survey(ctx)
	missing, total := []string{}, int64(0)
	for _, hash := range hashes {
		if f, found := v.File(hash, user); !found || f.Lost || !nodes.majority(func(n *inventory) bool { return n.has(hash) }) {
			missing, total = append(missing, hash), total+sizes[hash]
		}
	}
	if len(missing) > 0 && !nodes.majority(func(n *inventory) bool { return !n.responded || n.Room >= total }) {
		return nil, noRoom(total)
	}
	return missing, nil
}

func noRoom(size int64) error {
	return fmt.Errorf("%w: %s would leave the nodes less than %s; %s, or ask an operator to free some space",
		ErrNoSpace, units.FormatSize(size), sparkconf.UploadMinFreeDisk.Name, elsewhere)
}

// Put stores a user's file on a majority of the nodes, and records it. It checks the limits before it reads
// from r, and is safe to repeat. The contents are required even if the nodes have them, as proof that the user does.
func (s *Store) Put(ctx context.Context, user, hash string, size int64, r io.Reader) error {
	v, err := s.view(ctx)
	if err != nil {
		return err
	}
	done, err := s.pending.admit(v, s.cfg.Limits, &fsm.File{SHA256: hash, User: user, Size: size})
	if err != nil {
		return err
	}
	defer done()
	if err := s.replicate(ctx, request{opPut, hash, size, uploadHold}, r); err != nil {
		return err
	}
	return explainLimit(s.propose(ctx, fsm.NumberAddFile, &fsmpb.AddFile{
		File: &fsmpb.File{Sha256: hash, User: user, Size: size}, UserLimit: s.cfg.Limits.User, ClusterLimit: s.cfg.Limits.Cluster,
	}))
}
