package workaround

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

var errHeldUp = errors.New("this node is still busy with an earlier message; check its disk")

// shed refuses the messages that wait while raft is held up, such as by its disk. Their senders give up and dial again,
// but raft would keep each message, with its connection, until it has answered.
func (in *Inbox) shed() {
	tick := time.NewTicker(in.trans.cfg.Timeout)
	defer tick.Stop()
	for {
		before := in.steps.Load()
		select {
		case <-tick.C:
		case <-in.stopped:
			return
		}
		for more := before%2 == 1; more && in.steps.Load() == before; {
			more = in.refuseNext()
		}
	}
}

// refuseNext returns false if no message is waiting.
func (in *Inbox) refuseNext() bool {
	select {
	case rpc := <-in.trans.NetworkTransport.Consumer():
		if q, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok { // or its data would be taken for the next message
			_, _ = io.Copy(io.Discard, in.trans.watched(rpc.Reader, string(q.ID))) // after an error, the connection is closed
		}
		rpc.Respond(nil, errHeldUp)
		return true
	default:
		return false
	}
}
