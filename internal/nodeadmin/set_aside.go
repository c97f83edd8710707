package nodeadmin

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// A backup is never overwritten or deleted while it may have data that its successors lack, for example because it is
// from another cluster or from before a restore. Such a backup is "set aside" instead: it is renamed so that no later
// command touches it. description.keepReason has the rules.

// preserveIfNeeded sets the backup at path aside, unless next, which is about to replace it, has all of its data.
func (f Files) preserveIfNeeded(path string, next description) error {
	old, err := f.describe(path)
	if err != nil || old.size == 0 {
		return err
	}
	reason := old.keepReason(next)
	if reason == "" {
		return nil
	}
	// Replacing a symbolic link leaves its target intact, so a warning is enough.
	if _, err := os.Readlink(path); err == nil {
		target, err := filepath.EvalSymlinks(path)
		if err == nil {
			fmt.Fprintf(f.Notes, "warning: %s no longer links to %s; keep that file, because %s\n", path, target, reason)
		}
		return err
	}
	kept, err := SetAside(path)
	if err == nil {
		fmt.Fprintf(f.Notes, "warning: the earlier %s is now %s, because %s\n", path, kept, reason)
	}
	return err
}

// KeepReason returns why the automatic backup at path may have data that the later ones lack, or "" if it can be deleted.
// It compares the backup with the first of the later ones that can be read. An error means that KeepReason cannot tell for
// now.
func (f Files) KeepReason(path string, later []string) (string, error) {
	old, err := f.describe(path)
	if err != nil && console.ExitCode(err) != console.ExitUsage {
		return "", err
	}
	// There is no reason to keep a backup that is destroyed, or that release 0.6.0 has encrypted with a key that is
	// gone.
	if err != nil || old.Cluster == "" {
		return "", nil
	}
	for _, nextPath := range later {
		if next, err := f.describe(nextPath); err == nil && next.Cluster != "" {
			return old.keepReason(next), nil
		}
	}
	return "", fmt.Errorf("no backup after %s can be read; check that disk", path)
}

// keepReason returns why the backup d may have data that next lacks, or "" if next continues its history.
func (d description) keepReason(next description) string {
	omitsMore := next.Contents.Omitted > d.Contents.Omitted || next.Contents.OmittedBits&^d.Contents.OmittedBits != 0 ||
		(next.Contents.Unneeded > 0 && !d.Contents.NeededOnly)
	switch {
	case d.sealedWith != next.sealedWith:
		return "it cannot be compared with the new one without --" + KeyFileFlag
	case d.sealedWith != "" && next.size < d.size/2: // an encrypted backup of release 0.6.0 reveals only its size
		return "the new one is much smaller"
	case d.Cluster != next.Cluster:
		return "it is from another cluster"
	case next.Index < d.Index:
		return fmt.Sprintf("it reaches log entry %d, and the new one only %d", d.Index, next.Index)
	case next.RestoredAt > d.Index:
		return "the cluster has restored a backup since"
	case d.Contents.Files > 0 && omitsMore:
		return "it may have uploaded files that the new one lacks"
	}
	return ""
}

// keptName matches the names that createKept generates. They don't end like a backup's, so patterns such as *.snap miss
// them.
var keptName = regexp.MustCompile(`\.kept-\d{8}T\d{6}Z-\d+$`)

// createKept creates a file with a unique name that starts with path, and has the current time in it.
func createKept(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".kept-"+time.Now().UTC().Format("20060102T150405Z")+"-*")
}

// SetAside renames a backup so that nothing overwrites or deletes it, and returns the new path. The file keeps its
// modification time, so that it never passes for the latest backup.
func SetAside(path string) (string, error) {
	kept, err := createKept(path)
	if err != nil {
		return "", fmt.Errorf("set %s aside: %w", path, err)
	}
	_ = kept.Close() // it only reserves the name
	if err := os.Rename(path, kept.Name()); err != nil {
		return "", errors.Join(err, os.Remove(kept.Name()))
	}
	return kept.Name(), durable.SyncParent(path)
}
