package raftstore

import "time"

// tendDataDir notices the loss of an idle node's files, and keeps the node's standing on its disk.
func (s *Store) tendDataDir() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.storage.CheckFiles()
			s.membership.SaveStanding()
		case <-s.node.Stopped:
			s.membership.SaveStanding()
			return
		}
	}
}
