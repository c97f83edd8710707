package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// The log carries only the hashes of uploaded files. The state keeps one record for each hash and user, limits the size
// of those records' files, and counts the drivers and schedules that refer to each record. Storing a driver or a
// schedule calls retainFiles, and deleting one calls releaseFiles, so File.References follows from the other records
// and is not part of a snapshot.

// File is one user's record of an uploaded file. The nodes keep the contents, outside the log, for as long as
// any user has a record of them.
type File struct {
	SHA256     string
	User       string
	Size       int64 // in bytes
	UsedMs     int64 // in log time: when it was last uploaded, renewed or released
	Lost       bool  // no node has it
	Offline    bool  // only nodes that don't respond may have it
	References int   // the user's schedules and drivers that refer to it, including retained ones
}

const (
	// fileKeepMs is how long a file without references is kept after its last use, in log time.
	fileKeepMs = 60 * 60 * 1000
	// maxFiles keeps the header of a snapshot, which contains all File records, below maxRecord.
	maxFiles        = 50_000
	maxFilesPerUser = 10_000
)

// Expired reports whether nothing has used the file for an hour, at a log time.
func (f File) Expired(logMs int64) bool { return f.References == 0 && logMs >= f.UsedMs+fileKeepMs }

// File returns a user's record of a file.
func (v *View) File(sha256, user string) (File, bool) {
	return v.records.files.Get(fileKey(sha256, user))
}

// AnyFile returns some user's record of a file.
func (v *View) AnyFile(sha256 string) (File, bool) { return v.records.anyFile(sha256) }

// Files calls yield for each record, ordered by hash, until it returns false.
func (v *View) Files(yield func(File) bool) {
	v.records.files.Scan(func(_ string, f File) bool { return yield(f) })
}

// CheckFileLimits returns a *RefusedError unless a user may add this many files, with this total size.
func (v *View) CheckFileLimits(user string, files int, size, userLimit, clusterLimit int64) error {
	return ResultError(v.records.checkFileLimits(user, fileUsage{files, size}, userLimit, clusterLimit))
}

// applyAddFile records a file that a majority of the nodes has stored. The limits come with the command, so that all nodes
// apply the same ones. Uploading a known file again is exempt from them, renews the record, and clears Lost and Offline.
func applyAddFile(t *txn, c *fsmpb.AddFile) *fsmpb.Result {
	p := c.File
	if !uploadref.ValidSHA256(p.GetSha256()) || p.Size < 0 || len(p.User) > maxName {
		return refuse(CodeMalformed, "the hash, size or user of the file is invalid")
	}
	old, found := t.records.files.Get(fileKey(p.Sha256, p.User))
	if r := t.records.checkFileLimits(p.User, fileUsage{1, p.Size}, c.UserLimit, c.ClusterLimit); !found && Code(r.Code).Refused() {
		return r
	}
	t.records.setFile(File{SHA256: p.Sha256, User: p.User, Size: p.Size, UsedMs: t.logMs(), References: old.References})
	return ok()
}

// applyUpdateFiles renews, expires, marks and prunes the records that the command lists. The proposer has decided on an
// earlier state, so each step checks its condition again.
func applyUpdateFiles(t *txn, c *fsmpb.UpdateFiles) *fsmpb.Result {
	for _, p := range c.Renew {
		if f, found := t.records.files.Get(fileKey(p.Sha256, p.User)); found {
			f.UsedMs = t.logMs()
			t.records.setFile(f)
		}
	}
	for _, p := range c.Expire {
		if f, found := t.records.files.Get(fileKey(p.Sha256, p.User)); found && f.Expired(t.logMs()) {
			t.records.deleteFile(f)
		}
	}
	// If UsedMs has changed, the file may have been uploaded again since the proposer looked for it.
	for _, p := range c.Mark {
		if f, found := t.records.files.Get(fileKey(p.Sha256, p.User)); found && f.UsedMs == p.UsedMs {
			f.Lost, f.Offline = p.Lost, p.Offline
			t.records.setFile(f)
		}
	}
	if len(c.Prune) > 0 {
		t.pruneFiles(c.Prune)
	}
	return ok()
}

// applyPruneFiles deletes a user's files, except those that a schedule or an unfinished driver refers to.
func applyPruneFiles(t *txn, c *fsmpb.PruneFiles) *fsmpb.Result {
	var own []*fsmpb.File
	for _, f := range t.records.files.Scan {
		if f.User == c.User {
			own = append(own, &fsmpb.File{Sha256: f.SHA256, User: f.User})
		}
	}
	r := &fsmpb.Result{Files: t.pruneFiles(own)}
	if len(r.Files) == 0 {
		r.Code = uint32(CodeUnchanged)
	}
	return r
}

// pruneFiles deletes each of the given records that no schedule and no unfinished driver refers to, and returns the
// deleted ones. It also removes their hashes from finished drivers, so that restoring a snapshot does not bring them back.
func (t *txn) pruneFiles(files []*fsmpb.File) (pruned []*fsmpb.File) {
	var finished []*Driver
	references := make(map[string]int) // by fileKey: the number of references from finished drivers
	for _, d := range t.records.bySeq.Scan {
		if len(d.Files) > 0 && d.State.Terminal() {
			finished = append(finished, d)
			for _, hash := range d.Files {
				references[fileKey(hash, d.User)]++
			}
		}
	}
	deleted := make(map[string]bool)
	for _, p := range files {
		key := fileKey(p.Sha256, p.User)
		if f, found := t.records.files.Get(key); found && f.References == references[key] {
			t.records.deleteFile(f)
			deleted[key] = true
			pruned = append(pruned, &fsmpb.File{Sha256: f.SHA256, Size: f.Size})
		}
	}
	for _, d := range finished {
		isDeleted := func(hash string) bool { return deleted[fileKey(hash, d.User)] }
		if slices.ContainsFunc(d.Files, isDeleted) {
			next := *d
			next.Files = slices.DeleteFunc(slices.Clone(d.Files), isDeleted)
			if len(next.Files) == 0 {
				next.Files = nil // as it would be after a snapshot is restored
			}
			t.updateSilently(d, &next)
		}
	}
	return pruned
}

// fileKey returns the key in trees.files. The hash comes first, so that all records of one file are adjacent.
func fileKey(sha256, user string) string { return sha256 + "/" + user }

// fileUsage is the number and the total size of the files that a user, or the whole cluster, has uploaded.
type fileUsage struct {
	files int
	bytes int64
}

// clusterUsageKey is the key of the cluster's total in trees.fileUsage.
const clusterUsageKey = ""

// userUsageKey returns a user's key in trees.fileUsage. The prefix keeps the empty user apart from clusterUsageKey.
func userUsageKey(user string) string { return "/" + user }

// checkFileLimits returns a refusal if adding more would take a user or the cluster beyond a limit, or else a result
// with CodeOK. userLimit and clusterLimit are in bytes.
func (t *trees) checkFileLimits(user string, more fileUsage, userLimit, clusterLimit int64) *fsmpb.Result {
	const tooMuch = "%s has %s of uploaded files, and another %s would exceed the limit of %s"
	own, _ := t.fileUsage.Get(userUsageKey(user))
	all, _ := t.fileUsage.Get(clusterUsageKey)
	switch {
	case more.files == 0:
	case more.bytes > userLimit-own.bytes:
		return refuse(CodeConflict, tooMuch, "this user",
			units.FormatSize(own.bytes), units.FormatSize(more.bytes), units.FormatSize(userLimit))
	case more.bytes > clusterLimit-all.bytes:
		return refuse(CodeConflict, tooMuch, "the cluster",
			units.FormatSize(all.bytes), units.FormatSize(more.bytes), units.FormatSize(clusterLimit))
	case own.files+more.files > maxFilesPerUser || all.files+more.files > maxFiles:
		return refuse(CodeConflict, "a user can have %d uploaded files, and a cluster %d", maxFilesPerUser, maxFiles)
	}
	return ok()
}

// anyFile returns the first record of a file, whichever user it belongs to.
func (t *trees) anyFile(sha256 string) (first File, found bool) {
	t.files.Ascend(fileKey(sha256, ""), func(_ string, f File) bool {
		found = f.SHA256 == sha256
		if found {
			first = f
		}
		return false
	})
	return first, found
}

// setFile adds or replaces a record, and keeps fileUsage up to date.
func (t *trees) setFile(f File) {
	if old, replaced := t.files.Set(fileKey(f.SHA256, f.User), f); replaced {
		t.chargeFile(old, removeCharge)
	}
	t.chargeFile(f, addCharge)
}

// deleteFile deletes the stored record f, and keeps fileUsage up to date.
func (t *trees) deleteFile(f File) {
	t.files.Delete(fileKey(f.SHA256, f.User))
	t.chargeFile(f, removeCharge)
}

// chargeFile adds f to the usage of its user and of the cluster, or subtracts it, according to op.
func (t *trees) chargeFile(f File, op chargeOp) {
	for _, key := range []string{clusterUsageKey, userUsageKey(f.User)} {
		u, _ := t.fileUsage.Get(key)
		u = fileUsage{u.files + int(op), u.bytes + int64(op)*f.Size}
		if u.files == 0 {
			t.fileUsage.Delete(key)
		} else {
			t.fileUsage.Set(key, u)
		}
	}
}

// retainFiles counts the references of a new driver or schedule. A user who takes over a schedule, or
// resubmits another's driver, gets records of their own.
func (t *txn) retainFiles(user string, hashes []string) {
	for _, hash := range hashes {
		f, found := t.records.files.Get(fileKey(hash, user))
		if !found {
			other, known := t.records.anyFile(hash)
			f = File{SHA256: hash, User: user, Size: other.Size, Lost: other.Lost || !known, Offline: other.Offline}
		}
		f.References++
		t.records.setFile(f)
	}
}

// releaseFiles undoes retainFiles. It counts as a use, so a file outlives its last reference by fileKeepMs.
func (t *txn) releaseFiles(user string, hashes []string) {
	for _, hash := range hashes {
		if f, found := t.records.files.Get(fileKey(hash, user)); found {
			f.References--
			f.UsedMs = t.logMs()
			t.records.setFile(f)
		}
	}
}

// requireFile returns a refusal unless one of the users has the file. The refusal doesn't reveal whether other users have it.
func (t *txn) requireFile(hash string, users ...string) *fsmpb.Result {
	reason := "has not been uploaded by this user, or has been deleted"
	for _, user := range users {
		switch f, found := t.records.files.Get(fileKey(hash, user)); {
		case f.Lost:
			reason = "is no longer on any node"
		case found:
			return nil
		}
	}
	return refuse(CodeConflict, "the file %s%s %s; send it with --upload", uploadref.Prefix, clip(hash), reason)
}

// requireDriverFiles returns a refusal unless the submitter has all files of a submission. A resubmission may also use
// the files of the driver that it repeats.
func (t *txn) requireDriverFiles(c *fsmpb.SubmitDriver) *fsmpb.Result {
	for _, hash := range c.Files {
		owner := c.User
		if old, found := t.records.driver(c.Repeats); found && slices.Contains(old.Files, hash) {
			owner = old.User
		}
		if r := t.requireFile(hash, c.User, owner); r != nil {
			return r
		}
	}
	return nil
}

// requireScheduleFiles returns a refusal unless the editor or the owner of a schedule has all files that a change adds
// to it. before is the schedule's previous submission, or nil for a new schedule.
func (t *txn) requireScheduleFiles(before *fsmpb.SubmitDriver, want *Schedule) *fsmpb.Result {
	for _, hash := range want.Driver.Files {
		if r := t.requireFile(hash, want.User, want.Driver.User); r != nil && !slices.Contains(before.GetFiles(), hash) {
			return r
		}
	}
	return nil
}

// filesToPB returns the records for a snapshot. It omits the references, which are counted again as drivers and
// schedules are restored.
func filesToPB(v *View) (out []*fsmpb.File) {
	for f := range v.Files {
		out = append(out, &fsmpb.File{Sha256: f.SHA256, User: f.User, Size: f.Size, UsedMs: f.UsedMs, Lost: f.Lost, Offline: f.Offline})
	}
	return out
}

func fileFromPB(p *fsmpb.File) File {
	return File{SHA256: p.Sha256, User: p.User, Size: p.Size, UsedMs: p.UsedMs, Lost: p.Lost, Offline: p.Offline}
}
