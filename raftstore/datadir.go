package raftstore

import "time"

// tendDataDir notices the loss of an idle node's files.
func (co *compactor) tendDataDir() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			co.storage.CheckFiles()
		case <-co.node.Stopped:
			return
		}
	}
}
