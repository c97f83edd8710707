package upload

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Reading such a file would find that it does not match its name, and delete it.
func TestANameThatIsNoHashReachesNoFile(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		const name = "../other"
		s := c.store(0)
		assert.NoError(t, errors.Join(c.put("ann", "hello"), os.WriteFile(s.disk.path(name), []byte("other contents"), 0o600)))
		_, err := s.open(c.Ctx(), fsm.File{SHA256: name})
		assert.ErrorIs(t, "opening it", err, ErrNotFound)
		for _, op := range []string{opGet, opPut, opRestore} {
			for _, q := range []request{{Op: op, SHA256: name}, {Op: op, SHA256: hashOf("hello"), Size: -1}} {
				if _, _, err := s.call(c.Ctx(), raftstore.Member{ID: "n1"}, q); err == nil {
					t.Errorf("%+v is accepted", q)
				}
			}
		}
	})
}

func TestAStalledMemberIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer time.AfterFunc(time.Hour, func() { there.Close() }).Stop()
		p := &peer{conn: here, timeout: stallTimeout}
		assert.ErrorIs(t, "sending", p.send(request{}), os.ErrDeadlineExceeded)
		assert.ErrorIs(t, "receiving", p.receive(new(reply)), os.ErrDeadlineExceeded)
	})
}
