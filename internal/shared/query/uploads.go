package query

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// MayFetchFiles reports whether a task of the driver may fetch its uploaded files: from its launch until it starts
// or ends. Its token must not last longer, because Mesos writes the URLs to the task's stderr.
func MayFetchFiles(d *fsm.Driver, task string) bool {
	a := d.Current()
	return d.State.Active() && a != nil && a.TaskID == task && len(a.FetchHash) > 0 && a.StartedMs == 0
}

// ExecutorFiles returns the uploaded files that a driver's executors fetch. conf has the driver's properties.
func ExecutorFiles(v *fsm.View, d *fsm.Driver, conf sparkconf.Conf) fetch.Files {
	return fetch.FromConf(conf).ForExecutors(func(hash string) int64 {
		f, _ := v.File(hash, d.User)
		return f.Size
	})
}

// LostFile describes the first of a driver's or schedule's uploaded files that no node has, or returns "".
func LostFile(v *fsm.View, user string, spec []byte, hashes []string) string {
	for _, hash := range hashes {
		if f, _ := v.File(hash, user); f.Lost {
			return "no node has its uploaded file " + reference(spec, hash) +
				", as happens after restoring a backup without files; send it again with --upload"
		}
	}
	return ""
}

// OfflineFile is like LostFile, for a file that a node which is down may have. Launches wait for it.
func OfflineFile(v *fsm.View, user string, spec []byte, hashes []string) string {
	for _, hash := range hashes {
		if f, _ := v.File(hash, user); f.Offline {
			return "no reachable node has its uploaded file " + reference(spec, hash) +
				"; start the nodes that are down, or send it again with --upload"
		}
	}
	return ""
}

// MissingFile describes a file that is lost or offline, or returns "".
func MissingFile(v *fsm.View, user string, spec []byte, hashes []string) string {
	return cmp.Or(LostFile(v, user, spec, hashes), OfflineFile(v, user, spec, hashes))
}

// WithFileName adds the name to a refusal that mentions an uploaded file of a specification by its hash.
func WithFileName(refusal string, spec []byte) string {
	if !strings.Contains(refusal, uploadref.Prefix) {
		return refusal
	}
	for _, r := range references(spec) {
		if strings.Contains(refusal, uploadref.Prefix+r.SHA256) {
			return refusal + ". Its name is " + Redact(r.Name)
		}
	}
	return refusal
}

// FileNames returns the names of a user's uploaded files, by hash. Those in schedules come first, then those of the latest drivers.
func FileNames(v *fsm.View, user string) map[string]string {
	names := make(map[string]string)
	note := func(spec []byte, hashes []string) {
		if !slices.ContainsFunc(hashes, func(hash string) bool { return names[hash] == "" }) {
			return
		}
		for _, r := range references(spec) {
			names[r.SHA256] = cmp.Or(names[r.SHA256], r.Name)
		}
	}
	v.Schedules(func(s *fsm.Schedule) bool {
		if s.Driver.GetUser() == user {
			note(s.Driver.GetSpec(), s.Driver.GetFiles())
		}
		return true
	})
	v.Before(0, func(d *fsm.Driver) bool {
		if d.User == user {
			note(d.Spec, d.Files)
		}
		return true
	})
	return names
}

// reference returns how a specification refers to an uploaded file, with its name.
func reference(spec []byte, hash string) string {
	for _, r := range references(spec) {
		if r.SHA256 == hash {
			return uploadref.Ref{SHA256: hash, Name: r.Name}.String()
		}
	}
	return uploadref.Prefix + hash
}

// references returns the uploaded files in a specification.
func references(spec []byte) []uploadref.Ref {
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
