package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var someHash, otherHash = strings.Repeat("a", 64), strings.Repeat("b", 64)

func addFile(hash, user string, size int64) *fsmpb.AddFile {
	return &fsmpb.AddFile{File: &fsmpb.File{Sha256: hash, User: user, Size: size}, UserLimit: 100, ClusterLimit: 150}
}

// wantOwnersAfter restores a snapshot, lets time pass, and tries to expire every file.
func (n *node) wantOwnersAfter(ms int64, want ...string) {
	n.t.Helper()
	n.s, n.now = restored(n.t, snapshot(n.t, n.s)), n.now+ms
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Expire: filesToPB(n.s.View())})
	var got []string
	for f := range n.s.View().Files {
		got = append(got, f.User)
	}
	if !slices.Equal(got, want) {
		n.t.Fatalf("the users with files are %v, want %v", got, want)
	}
}

func TestFileExpiresAnHourAfterItsLastDriverIsForgotten(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 100))
	n.kill(n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = "ann", []string{someHash} }))
	n.wantOwnersAfter(2*fileKeepMs, "ann")
	n.kill(n.submit(nil))
	n.wantOwnersAfter(fileKeepMs-1000, "ann")
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Renew: filesToPB(n.s.View())})
	n.wantOwnersAfter(fileKeepMs-1000, "ann")
	n.wantOwnersAfter(1000)
	n.ok(fsmpb.NumberAddFile, addFile(otherHash, "ann", 100))
}

func TestFileFollowsItsScheduleToANewOwner(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("nightly", schedule.OverlapAllow)
	s.Driver.User, s.Driver.Files = "ann", []string{someHash}
	if r := n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s}); Code(r.Code) != CodeConflict {
		t.Fatalf("before the upload: %v, want a conflict", r)
	}
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: s.Name, Owner: "bob"})
	n.wantOwnersAfter(fileKeepMs, "bob")
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: s.Name})
	n.wantOwnersAfter(fileKeepMs)
}

func TestOnlyAResubmissionCanUseAnotherUsersFile(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	c := &fsmpb.SubmitDriver{IdPrefix: "d-", User: "bob", Files: []string{someHash}}
	if r := n.do(fsmpb.NumberSubmitDriver, c); Code(r.Code) != CodeConflict {
		t.Fatalf("got %v, want a conflict", r)
	}
	c.Repeats = n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = "ann", []string{someHash} })
	n.ok(fsmpb.NumberSubmitDriver, c)
	n.wantOwnersAfter(fileKeepMs, "ann", "bob")
}

func TestAddFileEnforcesLimitsAndRefusesNonsense(t *testing.T) {
	n := subscribed(t)
	for _, c := range []struct {
		add  *fsmpb.AddFile
		want Code
	}{
		{addFile(someHash, "ann", 100), CodeOK}, {addFile(someHash, "ann", 100), CodeOK},
		{addFile(otherHash, "ann", 1), CodeConflict}, {addFile(otherHash, "bob", 51), CodeConflict}, {addFile(otherHash, "bob", 50), CodeOK},
		{addFile("../x", "eve", 0), CodeMalformed}, {addFile(someHash, "eve", -1), CodeMalformed}, {&fsmpb.AddFile{}, CodeMalformed},
	} {
		if r := n.do(fsmpb.NumberAddFile, c.add); Code(r.Code) != c.want {
			t.Errorf("%v: got %v, want %v", c.add, r, c.want)
		}
	}
}

func TestLateReportOfALossDoesNotUndoAnUpload(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	report := filesToPB(n.s.View())
	report[0].Lost = true
	n.now++
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: report})
	if f, _ := n.s.View().File(someHash, "ann"); f.Lost {
		t.Errorf("got %+v, want it not lost", f)
	}
}

func TestPruningFreesOnlyWhatFinishedDriversHold(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 100))
	submit := func() string {
		return n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = "ann", []string{someHash} })
	}
	prune := &fsmpb.UpdateFiles{Prune: filesToPB(n.s.View())}
	n.kill(submit())
	queued := submit()
	n.ok(fsmpb.NumberUpdateFiles, prune)
	n.wantOwnersAfter(0, "ann")
	n.kill(queued)
	n.ok(fsmpb.NumberUpdateFiles, prune)
	n.wantOwnersAfter(0)

	// Forgetting the finished driver must not release the next upload of its file.
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 100))
	submit()
	n.kill(n.submit(nil))
	n.wantOwnersAfter(2*fileKeepMs, "ann")
}

func TestAResubmissionGetsOnlyTheFilesOfItsOriginal(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	n.ok(fsmpb.NumberAddFile, addFile(otherHash, "ann", 1))
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = "ann", []string{someHash} })
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{User: "bob", Repeats: id, Files: []string{otherHash}}).Code, CodeConflict)
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{User: "bob", Repeats: id, Files: []string{someHash}}).Code, CodeOK)
}

func TestAnEditedScheduleKeepsItsNewFilesAndReleasesTheOldOnes(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	edit := func(hash string, keep uint32) {
		s := newSchedule("s", schedule.OverlapAllow)
		s.Driver.Files, s.Keep = []string{hash}, keep
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, Revision: n.schedule("s").Revision})
	}
	for _, hash := range []string{someHash, otherHash} {
		n.ok(fsmpb.NumberAddFile, addFile(hash, "", 1))
		edit(hash, 1)
	}
	n.now += fileKeepMs
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Expire: filesToPB(n.s.View())})
	files := filesToPB(n.s.View())
	if len(files) != 1 || files[0].Sha256 != otherHash {
		t.Fatalf("the files are %v, want only the new one", files)
	}
	files[0].Lost = true
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: files})
	edit(otherHash, 2) // a lost file does not prevent other changes
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Files: []string{otherHash}}).Code, CodeConflict)
}

func TestAFileThatIsUploadedAgainStaysInUse(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 100))
	n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = "ann", []string{someHash} })
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 100))
	n.now += 2 * fileKeepMs // without a snapshot, after which the references would be counted again
	n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Expire: filesToPB(n.s.View())})
	assert.Equal(t, "the number of files", len(filesToPB(n.s.View())), 1)
}

func TestANewOwnerLearnsThatAFileIsLostOrOffline(t *testing.T) {
	for _, lost := range []bool{true, false} {
		n := subscribed(t)
		n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 7))
		s := newSchedule("nightly", schedule.OverlapAllow)
		s.Driver.User, s.Driver.Files = "ann", []string{someHash}
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		report := filesToPB(n.s.View())
		report[0].Lost, report[0].Offline = lost, !lost
		n.ok(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: report})
		n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: s.Name, Owner: "bob"})
		f, _ := n.s.View().File(someHash, "bob")
		assert.Equal(t, "lost", f.Lost, lost)
		assert.Equal(t, "offline", f.Offline, !lost)
		assert.Equal(t, "size", f.Size, 7)
	}
}

func TestAFileIsNotMistakenForOneWithAnotherHash(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(otherHash, "ann", 1))
	assert.Equal(t, "found", wasFound(n.s.View().AnyFile(someHash)), false)
}

func TestPruningLeavesAFinishedDriverItsOtherFiles(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
	prune := &fsmpb.UpdateFiles{Prune: filesToPB(n.s.View())}
	n.ok(fsmpb.NumberAddFile, addFile(otherHash, "ann", 1))
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = "ann", []string{someHash, otherHash} })
	n.kill(id)
	n.ok(fsmpb.NumberUpdateFiles, prune)
	assert.Elements(t, "files", n.driver(id).Files, []string{otherHash})
}

func TestPruningFreesTheRoomOfOnlyTheUsersOwnFiles(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 70))
	n.ok(fsmpb.NumberAddFile, addFile(someHash, "bob", 70))
	withFile := func(user string) string {
		return n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Files = user, []string{someHash} })
	}
	bobs := withFile("bob")
	for _, id := range []string{withFile("ann"), withFile("ann"), bobs} {
		n.kill(id)
	}
	pruned := n.ok(fsmpb.NumberPruneFiles, &fsmpb.PruneFiles{User: "ann"}).Files
	assert.Equal(t, "pruned files", len(pruned), 1)
	assert.Equal(t, "the pruned size", pruned[0].Size, 70)
	assert.Elements(t, "the files of another user's driver", n.driver(bobs).Files, []string{someHash})
	wantCode(t, n.do(fsmpb.NumberAddFile, addFile(otherHash, "ann", 81)).Code, CodeConflict)
	wantCode(t, n.do(fsmpb.NumberAddFile, addFile(otherHash, "ann", 80)).Code, CodeOK)
}

func TestAnEditorMayGiveAScheduleTheirOwnFilesOrItsOwners(t *testing.T) {
	for uploader, want := range map[string]Code{"ann": CodeOK, "bob": CodeOK, "eve": CodeConflict} {
		n := subscribed(t)
		n.scheduled("s", schedule.OverlapForbid)
		n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "s", Owner: "bob"})
		n.ok(fsmpb.NumberAddFile, addFile(someHash, uploader, 1))
		s := newSchedule("s", schedule.OverlapForbid) // edited by ann
		s.Driver.Files = []string{someHash}
		wantCode(t, n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, Revision: n.schedule("s").Revision}).Code, want)
	}
}
