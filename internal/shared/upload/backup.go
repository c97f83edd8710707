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

// The files of a backup are its trailer: trailerMagic, and a tar file whose entries are named by their hashes. The
// last one is named endEntry, because tar doesn't notice if it is cut between two.
const (
	trailerMagic = "HAFILES1"
	endEntry     = "end"
)

// BackupContents describes a backup of a state that includes some of its files.
func BackupContents(v *fsm.View, included func(fsm.File) bool) raftstore.ArchiveContents {
	c, previous := raftstore.ArchiveContents{Counted: true}, ""
	for f := range v.Files {
		switch {
		case f.SHA256 == previous: // another user's record
		case included(f):
			c.Files++
		default:
			c.Omitted++
			c.OmittedBits |= 1 << (crc32.ChecksumIEEE([]byte(f.SHA256)) % 64)
		}
		previous = f.SHA256
	}
	return c
}

// BackupDescriber describes a backup. withFiles adds all files to it, except those that are lost.
func (s *Store) BackupDescriber(ctx context.Context, withFiles bool, hasWork func(*fsm.View) bool) raftstore.ArchiveDescriber {
	return func(fetched []byte) (c raftstore.ArchiveContents, trailer raftstore.TrailerWriter, _ error) {
		state := s.cfg.State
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
			trailer = s.trailerOf(ctx, state, contents(v))
		}
		return c, trailer, nil
	}
}

func (s *Store) trailerOf(ctx context.Context, state *fsm.State, files []fsm.File) raftstore.TrailerWriter {
	return func(w io.Writer, _ []byte) error {
		if _, err := io.WriteString(w, trailerMagic); err != nil {
			return err
		}
		out := tar.NewWriter(w)
		for _, f := range files {
			if err := s.save(ctx, out, state, f); err != nil {
				return fmt.Errorf("back up the uploaded file %s: %w", f.SHA256, err)
			}
		}
		return errors.Join(out.WriteHeader(&tar.Header{Name: endEntry}), out.Close())
	}
}

func (s *Store) save(ctx context.Context, out *tar.Writer, state *fsm.State, f fsm.File) error {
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

// RestoreTrailer returns a trailer that gives a majority the backup's files before the state changes.
// It calls accepted with the size of each entry before it reads it.
func (s *Store) RestoreTrailer(ctx context.Context, accepted func(size int64)) raftstore.TrailerReader {
	return readTrailer(func(h *tar.Header, r io.Reader) error {
		accepted(h.Size)
		return s.replicate(ctx, request{opRestore, h.Name, h.Size, restoreHold}, r)
	})
}

// VerifyTrailer returns a trailer that verifies the backup's files and reports each.
func VerifyTrailer(found func(hash string)) raftstore.TrailerReader {
	return readTrailer(func(h *tar.Header, r io.Reader) error {
		found(h.Name)
		_, err := io.Copy(io.Discard, verify(r, h.Name, h.Size))
		return err
	})
}

func readTrailer(each func(*tar.Header, io.Reader) error) raftstore.TrailerReader {
	return func(r io.Reader) error {
		magic, err := io.ReadAll(io.LimitReader(r, int64(len(trailerMagic))))
		if err != nil || len(magic) == 0 || !bytes.HasPrefix([]byte(trailerMagic), magic) { // padding is allowed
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
			if err := each(h, in); err != nil {
				return fmt.Errorf("the backup's uploaded file %s: %w", h.Name, err)
			}
		}
	}
}
