package raftstore_test

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// What fails again and again is logged once per cause.
func TestADeadMemberAndRefusedConnectionsAreLoggedOnce(t *testing.T) {
	var log logbuffer.Buffer
	c := newCluster(t, storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) {
		if cfg.NodeID == "n1" {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		}
	}})
	n := c.Nodes[0]
	n.Lead()
	connected(t, c)
	c.Nodes[2].Crash()
	c.Until("the member to be missed", func() bool { return log.Contains(`msg="raftstore: cannot reach a member" node=n1 member=n3`) })
	c.Until("raft to fail again", func() bool { return log.Contains(`level=DEBUG msg="raft: failed to heartbeat to"`) })
	for range 3 {
		conn, err := raftstore.TCP{}.Dial(c.Ctx(), n.Addr)
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a page of a curious user\r\n\r\n")
		io.ReadAll(conn)
		conn.Close()
	}
	c.Until("the last refusal", func() bool { return strings.Count(log.String(), `msg="raftstore: connection refused"`) >= 3 })
	for _, line := range []string{`msg="raftstore: cannot reach a member" node=n1 member=n3`, `msg="raftstore: connection refused"`} {
		warned := 0
		for text := range strings.Lines(log.String()) {
			if strings.Contains(text, line) && !strings.Contains(text, "level=DEBUG") {
				warned++
			}
		}
		if warned != 1 {
			t.Errorf("%s was logged %d times", line, warned)
		}
	}
	c.Nodes[2].Start()
	c.Until("the member to be back", func() bool { return log.Contains(`msg="raftstore: a member can be reached again" node=n1 member=n3`) })
}
