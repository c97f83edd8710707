package upload

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A backup carries the uploaded files in its trailer, which follows the state. The trailer consists of trailerMagic and
// a tar archive whose entries are named by their hashes. An empty entry named endEntry comes last, because a tar reader
// doesn't notice if an archive is truncated between two entries.
const (
	trailerMagic = "HAFILES1"
	endEntry     = "end"
)

// BackupContents counts the distinct files in v that a backup includes, and those that it omits. included reports
// whether the backup has a file.
func BackupContents(v *fsm.View, included func(fsm.File) bool) raftstore.ArchiveContents {
	c, previousHash := raftstore.ArchiveContents{Counted: true}, ""
	for f := range v.Files {
		switch {
		case f.SHA256 == previousHash: // another user's record of the same file
		case included(f):
			c.Files++
		default:
			c.Omitted++
			// Each omitted file sets one of 64 bits, which its hash selects.
			c.OmittedBits |= 1 << (crc32.ChecksumIEEE([]byte(f.SHA256)) % 64)
		}
		previousHash = f.SHA256
	}
	return c
}

// BackupDescriber returns the callback that describes a backup and provides its trailer. If withFiles is set, the
// trailer has all files except those that are lost; otherwise, there is none. hasWork reports whether a state has
// anything worth backing up.
func (s *Store) BackupDescriber(ctx context.Context, withFiles bool, hasWork func(*fsm.View) bool) raftstore.ArchiveDescriber {
	return func(fetched []byte) (c raftstore.ArchiveContents, trailer raftstore.TrailerWriter, _ error) {
		state := s.cfg.State
		// If this node is behind, the backup has another member's state, and must have the files of that state.
		if fetched != nil {
			state = fsm.New()
			if err := state.Restore(bytes.NewReader(fetched)); err != nil {
				return c, nil, err
			}
		}
		// This view is later than the backup's state, but a file outlives its last reference by an hour, unless it is pruned.
		v := state.View()
		c = BackupContents(v, func(f fsm.File) bool { return withFiles && !f.Lost })
		c.Empty = !hasWork(v)
		if withFiles {
			trailer = s.trailerWriter(ctx, state, distinctFiles(v))
		}
		return c, trailer, nil
	}
}

// trailerWriter returns a function that writes a trailer with files, which are records from state.
func (s *Store) trailerWriter(ctx context.Context, state *fsm.State, files []fsm.File) raftstore.TrailerWriter {
	return func(w io.Writer, _ []byte) error {
		if _, err := io.WriteString(w, trailerMagic); err != nil {
			return err
		}
		out := tar.NewWriter(w)
		for _, f := range files {
			if err := s.saveFile(ctx, out, state, f); err != nil {
				return fmt.Errorf("back up the uploaded file %s: %w", f.SHA256, err)
			}
		}
		return errors.Join(out.WriteHeader(&tar.Header{Name: endEntry}), out.Close())
	}
}

// saveFile adds f to out, from any member that has a copy. It skips a file that cannot be opened and no longer has a
// record in state.
func (s *Store) saveFile(ctx context.Context, out *tar.Writer, state *fsm.State, f fsm.File) error {
	r, err := s.open(ctx, f)
	if err != nil {
		if _, found := state.View().AnyFile(f.SHA256); !found { // it has expired meanwhile
			return nil
		}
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
