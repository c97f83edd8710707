package dispatcher

import (
	"hash/crc32"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
)

// uploadedFiles returns the sorted hashes of the uploaded files that a driver refers to.
func uploadedFiles(d *launch.Description) (hashes []string, _ error) {
	for key, list := range fetch.Lists(d.AppResource, d.Property) {
		refs, err := uploadref.In(list)
		if err != nil {
			return nil, &launch.InvalidError{Key: key, Reason: err.Error()}
		}
		for _, r := range refs {
			hashes = append(hashes, r.SHA256)
		}
	}
	slices.Sort(hashes)
	return slices.Compact(hashes), nil
}

// checkWithoutBundles refuses a driver whose uploaded files only fit in its task as a bundle, while some member cannot serve one.
func (s *Service) checkWithoutBundles(d *launch.Description) error {
	uploads := func(p launch.KV) bool { return strings.Contains(p.Value, uploadref.Prefix) }
	if !slices.ContainsFunc(d.Properties, uploads) || s.commandSet() >= commandset.BundlesSince {
		return nil
	}
	if bundled, _ := fetch.FromConf(d.Conf()).Split(); len(bundled) == 0 {
		return nil
	}
	_, err := launch.Task(s.cfg.Launch, d, launch.Placement{FileServer: strings.Repeat("x", 72), FileToken: strings.Repeat("x", 128)})
	if err != nil {
		why := s.tooOld(commandset.BundlesSince, "for this many uploaded files")
		return &launch.InvalidError{Key: "submission", Reason: why + ", or pack the files into an archive"}
	}
	return nil
}

// fileServer returns the URL of the node from which the agent of a driver's next attempt fetches its uploaded
// files. Mesos takes only one URL for each, so successive attempts take turns among the healthy nodes. A node
// that lacks a file reads it from another.
func (s *Service) fileServer(d *fsm.Driver) string {
	urls, unhealthy := upload.Servers(s.log.Status().Members, s.state)
	if len(urls) == 0 {
		urls = unhealthy
	}
	if len(urls) == 0 {
		return "" // no node has announced itself yet, so the launch will be dropped
	}
	slices.Sort(urls)
	return urls[(crc32.ChecksumIEEE([]byte(d.ID))+d.NextAttempt)%uint32(len(urls))]
}

// stillFetching reports whether, as far as the state shows, a task's agent is still fetching uploaded files.
func (s *Service) stillFetching(task string) bool {
	d, found := s.state.Driver(fsm.DriverOfTask(task))
	return found && query.MayFetchFiles(d, task)
}
