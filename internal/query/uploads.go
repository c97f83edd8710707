package query

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// The state identifies an uploaded file by its hash alone. The file's name appears only in the submissions that refer
// to it, so the functions that describe a file to a user look the name up there.

// MayFetchFiles reports whether the task with this ID may fetch d's uploaded files. It must be d's current attempt,
// which may fetch them from its launch until it starts or ends. The fetch token must not be valid any longer, because
// Mesos writes the URLs, which contain it, to the task's stderr.
func MayFetchFiles(d *fsm.Driver, task string) bool {
	return IsStaging(d, task) && len(d.Current().FetchHash) > 0
}

// IsStaging reports whether the task with this ID is d's current attempt, and has neither started nor ended.
func IsStaging(d *fsm.Driver, task string) bool {
	a := d.Current()
	return d.State.Active() && a != nil && a.TaskID == task && a.StartedMs == 0
}

// ExecutorFiles returns the uploaded files that a driver's executors fetch. conf has the driver's properties.
func ExecutorFiles(v *fsm.View, d *fsm.Driver, conf sparkconf.Conf) fetch.Files {
	return fetch.FromConf(conf).ForExecutors(func(hash string) int64 {
		f, _ := v.File(hash, d.User)
		return f.Size
	})
}

// DescribeLostFile describes the first of a driver's or schedule's uploaded files that no node has, or returns "". user, spec
// and hashes are the owner, the submission and the files of that driver or schedule.
func DescribeLostFile(v *fsm.View, user string, spec []byte, hashes []string) string {
	for _, hash := range hashes {
		if f, _ := v.File(hash, user); f.Lost {
			return "no node has its uploaded file " + referenceTo(spec, hash) +
				", as happens after restoring a backup without files; send it again with --upload"
		}
	}
	return ""
}

// DescribeOfflineFile is like DescribeLostFile, for a file that only a node that is down may have. Launches wait for such a file.
func DescribeOfflineFile(v *fsm.View, user string, spec []byte, hashes []string) string {
	for _, hash := range hashes {
		if f, _ := v.File(hash, user); f.Offline {
			return "no reachable node has its uploaded file " + referenceTo(spec, hash) +
				"; start the nodes that are down, or send it again with --upload"
		}
	}
	return ""
}

// DescribeMissingFile returns the result of DescribeLostFile or, if that is empty, of DescribeOfflineFile.
func DescribeMissingFile(v *fsm.View, user string, spec []byte, hashes []string) string {
	return cmp.Or(DescribeLostFile(v, user, spec, hashes), DescribeOfflineFile(v, user, spec, hashes))
}

// MissingFileOf returns the file of the submission spec for whose lack the state machine has refused it. It looks for the hash in the
// refusal, because the results that are stored for repeated requests have no field for it.
// The state cannot tell either, because the file may have been uploaded since the first request.
func MissingFileOf(refusal string, spec []byte) (_ uploadref.Ref, found bool) {
	if !strings.Contains(refusal, uploadref.Prefix) { // spares decoding spec
		return uploadref.Ref{}, false
	}
	for _, r := range referencesIn(spec) {
		if strings.Contains(refusal, uploadref.Prefix+r.SHA256) {
			return r, true
		}
	}
	return uploadref.Ref{}, false
}

// FileNames returns the names of a user's uploaded files, by hash. If a file has several names, one in a schedule takes
// precedence, and then that in the latest driver. It visits all schedules and drivers.
func FileNames(v *fsm.View, user string) map[string]string {
	names := make(map[string]string)
	addNames := func(spec []byte, hashes []string) {
		if !slices.ContainsFunc(hashes, func(hash string) bool { return names[hash] == "" }) {
			return // all have names, so don't decode the submission
		}
		for _, r := range referencesIn(spec) {
			names[r.SHA256] = cmp.Or(names[r.SHA256], r.Name)
		}
	}
	for s := range v.Schedules {
		if s.Driver.GetUser() == user {
			addNames(s.Driver.GetSpec(), s.Driver.GetFiles())
		}
	}
	v.Before(0, func(d *fsm.Driver) bool {
		if d.User == user {
			addNames(d.Spec, d.Files)
		}
		return true
	})
	return names
}

// referenceTo returns the upload:// reference with which spec refers to the file with this hash, or one without a name if
// it has none.
func referenceTo(spec []byte, hash string) string {
	for _, r := range referencesIn(spec) {
		if r.SHA256 == hash {
			return uploadref.Ref{SHA256: hash, Name: r.Name}.String()
		}
	}
	return uploadref.Prefix + hash
}

// referencesIn returns the references to uploaded files in the encoded submission spec, or nil if spec is malformed.
func referencesIn(spec []byte) []uploadref.Ref {
	var d specpb.Spec
	if proto.Unmarshal(spec, &d) != nil {
		return nil
	}
	properties := make(map[string]string, len(d.Properties))
	for _, p := range d.Properties {
		properties[p.Key] = p.Value
	}
	return fetch.References(d.AppResource, properties)
}
