package raftstore

import "time"

// tendDataDir notices the loss of an idle node's files.
func (s *Store) tendDataDir() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.storage.CheckFiles()
		case <-s.node.Stopped:
			return
		}
	}
}
