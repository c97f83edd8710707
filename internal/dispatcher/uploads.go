package dispatcher

import (
	"hash/crc32"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// A submission can refer to files that were uploaded to the nodes. At submission, the driver's record gets the hashes
// of those files. At each launch, the leader chooses the node from which the agent fetches them. The files themselves
// are stored and served by internal/upload.

// uploadedFiles returns the distinct SHA-256 hashes, sorted, of the uploaded files that a driver refers to. A malformed
// reference is a *launch.InvalidError.
func uploadedFiles(d *launch.Description) (hashes []string, _ error) {
	for key, list := range fetch.Lists(d.AppResource, d.Property) {
		refs, err := uploadref.ParseLists(list)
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

// fileServer returns the URL of the node from which the agent of a driver's next attempt fetches its uploaded files.
// Mesos takes only one URL for each file, so successive attempts rotate among the healthy nodes, and a hash of the
// driver's id spreads the first attempts. A node that lacks a file reads it from another.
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

// isFetchingUploads reports whether, as far as the state shows, a task's agent is still fetching uploaded files.
func (s *Service) isFetchingUploads(task string) bool {
	d, found := s.state.Driver(fsm.DriverOfTask(task))
	return found && query.MayFetchFiles(d, task)
}
