package upload

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A backup carries the uploaded files in its trailer, which follows the state. The trailer consists of trailerMagic and
// a tar archive whose entries are named by their hashes. An empty entry named endEntry comes last, because a tar reader
// doesn't notice if an archive is truncated between two entries.
const (
	trailerMagic = "HAFILES1"
	endEntry     = "end"
)

// NeededFiles returns the hashes of the files that the schedules and the unfinished drivers need in v, or have needed at any
// time since the earlier view since. Both views may be the same.
func NeededFiles(v, since *fsm.View) map[string]bool {
	needed := map[string]bool{}
	add := func(hashes []string) {
		for _, hash := range hashes {
			needed[hash] = true
		}
	}
	for s := range v.Schedules {
		add(s.Driver.Files)
	}
	v.After(0, func(d *fsm.Driver) bool {
		if !d.State.Terminal() || d.FinishSeq > since.LastFinishSeq() {
			add(d.Files)
		}
		return true
	})
	for f := range v.Files { // a file counts as used when a schedule or a deleted driver releases it
		if then, _ := since.File(f.SHA256, f.User); then.UsedMs != f.UsedMs {
			needed[f.SHA256] = true
		}
	}
	return needed
}

// BackupContents counts the distinct files in v, and returns those that a backup includes. needed has the hashes of the files that
// the backup is meant to have, or is nil if it is meant to have all. available reports whether it can have a file.
func BackupContents(v *fsm.View, needed map[string]bool, available func(fsm.File) bool) (c raftstore.ArchiveContents, files []fsm.File) {
	c.Counted, c.NeededOnly = true, needed != nil
	previousHash := ""
	for f := range v.Files {
		switch {
		case f.SHA256 == previousHash: // another user's record of the same file
		case c.NeededOnly && !needed[f.SHA256]:
			c.Unneeded++
		case available(f):
			c.Files++
			files = append(files, f)
		default:
			c.Omitted++
			// Each omitted file sets one of 64 bits, which its hash selects.
			c.OmittedBits |= 1 << (crc32.ChecksumIEEE([]byte(f.SHA256)) % 64)
		}
		previousHash = f.SHA256
	}
	return c, files
}

// BackupDescriber returns the callback that describes a backup and provides its trailer. Call it before the backup begins. The
// trailer has the files that are needed, or all if withFiles is set, except those that are lost. hasWork reports whether a state has
// anything worth backing up.
func (s *Store) BackupDescriber(ctx context.Context, withFiles bool, hasWork func(*fsm.View) bool) raftstore.ArchiveDescriber {
	before := s.cfg.State.View()
	return func(fetched []byte) (raftstore.ArchiveContents, raftstore.TrailerWriter, error) {
		state := s.cfg.State
		// If this node is behind, the backup has another member's state, and must have the files of that state.
		if fetched != nil {
			state = fsm.New()
			if err := state.Restore(bytes.NewReader(fetched)); err != nil {
				return raftstore.ArchiveContents{}, nil, err
			}
			before = state.View()
		}
		// This view is later than the backup's state, but a file outlives its last reference by an hour, unless it is pruned.
		v := state.View()
		var needed map[string]bool
		if !withFiles {
			needed = NeededFiles(v, before)
		}
		// A file on a node that is down must not keep the state from being saved, unless all files were asked for.
		c, files := BackupContents(v, needed, func(f fsm.File) bool { return !f.Lost && (withFiles || !f.Offline) })
		c.Empty = !hasWork(v)
		return c, s.trailerWriter(ctx, state, files), nil
	}
}

// trailerWriter returns a function that writes a trailer with files, which are records from state. It takes each from any member
// that has a copy, and skips one that cannot be opened and no longer has a record.
func (s *Store) trailerWriter(ctx context.Context, state *fsm.State, files []fsm.File) raftstore.TrailerWriter {
	return writeTrailer(files, func(f fsm.File) (io.ReadCloser, error) {
		r, err := s.open(ctx, f)
		if err != nil {
			if _, found := state.View().AnyFile(f.SHA256); !found {
				return nil, errExpired
			}
		}
		return r, err
	})
}

// DescribeOffline describes the backup of a stopped node whose state is v, and provides its trailer, like BackupDescriber. The
// files are in dir, and keyFile has their keys, if any. It omits those of which the node has no intact copy.
func DescribeOffline(v *fsm.View, dir, keyFile string, withFiles bool) (raftstore.ArchiveContents, raftstore.TrailerWriter) {
	open := func(f fsm.File) (io.ReadCloser, error) {
		file, err := os.Open(filepath.Join(dir, f.SHA256))
		if err != nil {
			return nil, err
		}
		plain, err := raftstore.DecryptArchive(file, keyFile)
		if err == nil {
			_, err = io.CopyN(io.Discard, plain, int64(len(fileMagic)))
		}
		if err != nil {
			return nil, errors.Join(err, file.Close())
		}
		return struct {
			io.Reader
			io.Closer
		}{newVerifier(plain, f.SHA256, f.Size), file}, nil
	}
	var needed map[string]bool
	if !withFiles {
		needed = NeededFiles(v, v)
	}
	c, files := BackupContents(v, needed, func(f fsm.File) bool { return saveFile(tar.NewWriter(io.Discard), f, open) == nil })
	return c, writeTrailer(files, open)
}

// errExpired means that a file was deleted while it waited for its turn in a backup.
var errExpired = errors.New("the file has expired")

// writeTrailer returns a function that writes a trailer with files, or nil if there are none.
func writeTrailer(files []fsm.File, open func(fsm.File) (io.ReadCloser, error)) raftstore.TrailerWriter {
	if len(files) == 0 {
		return nil
	}
	return func(w io.Writer, _ []byte) error {
		if _, err := io.WriteString(w, trailerMagic); err != nil {
			return err
		}
		out := tar.NewWriter(w)
		for _, f := range files {
			if err := saveFile(out, f, open); err != nil && !errors.Is(err, errExpired) {
				return fmt.Errorf("back up the uploaded file %s: %w", f.SHA256, err)
			}
		}
		return errors.Join(out.WriteHeader(&tar.Header{Name: endEntry}), out.Close())
	}
}

// saveFile adds f to out.
func saveFile(out *tar.Writer, f fsm.File, open func(fsm.File) (io.ReadCloser, error)) error {
	r, err := open(f)
	if err != nil {
		return err
	}
	defer r.Close()
	if err = out.WriteHeader(&tar.Header{Name: f.SHA256, Size: f.Size, Mode: 0o600}); err == nil {
		_, err = io.Copy(out, r)
	}
	return err
}

// RestoreTrailer returns a trailer reader that stores each of a backup's files on a majority. It runs before the state
// is replaced, so the restored records never refer to files that have yet to arrive. It calls onFile with the size of
// each file before it reads the file.
func (s *Store) RestoreTrailer(ctx context.Context, onFile func(size int64)) raftstore.TrailerReader {
	return readTrailer(func(h *tar.Header, r io.Reader) error {
		onFile(h.Size)
		return s.replicate(ctx, request{opRestore, h.Name, h.Size, restoreRetention}, r)
	})
}

// VerifyTrailer returns a trailer reader that verifies a backup's files against their hashes, without storing them. It
// calls onFile with the hash of each file before it reads the file.
func VerifyTrailer(onFile func(hash string)) raftstore.TrailerReader {
	return readTrailer(func(h *tar.Header, r io.Reader) error {
		onFile(h.Name)
		_, err := io.Copy(io.Discard, newVerifier(r, h.Name, h.Size))
		return err
	})
}

// readTrailer returns a trailer reader that calls visit for every file. Data that is empty or does not begin like
// trailerMagic is not an error, but means that the backup has no files. A part of the magic alone counts as a truncated
// trailer.
func readTrailer(visit func(*tar.Header, io.Reader) error) raftstore.TrailerReader {
	return func(r io.Reader) error {
		magic, err := io.ReadAll(io.LimitReader(r, int64(len(trailerMagic))))
		if err != nil || len(magic) == 0 || !bytes.HasPrefix([]byte(trailerMagic), magic) {
			return err
		}
		for in := tar.NewReader(r); ; {
			h, err := in.Next()
			switch {
			case err != nil:
				return fmt.Errorf("the backup's uploaded files are truncated or damaged: %w", err)
			case h.Name == endEntry:
				return nil
			case !uploadref.ValidSHA256(h.Name):
				return fmt.Errorf("the backup's uploaded files are damaged: %q is not a hash", h.Name)
			}
			if err := visit(h, in); err != nil {
				return fmt.Errorf("the backup's uploaded file %s: %w", h.Name, err)
			}
		}
	}
}
