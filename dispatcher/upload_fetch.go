package dispatcher

import (
	"hash/crc32"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
)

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
