package outbox_test

import (
	"bytes"
	"cmp"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAMessageKeepsItsIDAndNoOtherGetsIt(t *testing.T) {
	for _, format := range []uint32{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			f := start(t, 1, format)
			n := f.Nodes[0]
			ids, texts := map[string]string{}, map[string]string{}
			postAndCheck := func(name string, pending int) {
				t.Helper()
				f.post(name+" 1", name+" 2")
				_, err := postLater.Do(f.Ctx(), n.Inside(), posting{Text: name + " by a timer"})
				assert.NoError(t, err)
				time.Sleep(2 * time.Second)
				messages := f.pending(n)
				for _, m := range messages {
					text := m.Body.Text
					if cmp.Or(ids[text], m.ID) != m.ID {
						t.Errorf("the id of %q: got %v, want the earlier one, %v", text, m.ID, ids[text])
					}
					if cmp.Or(texts[m.ID], text) != text {
						t.Errorf("the message with the id %v: got %q, want the earlier one, %q", m.ID, text, texts[m.ID])
					}
					ids[text], texts[m.ID] = m.ID, text
				}
				if len(messages) != pending {
					t.Errorf("%s: %d messages are pending, want %d", name, len(messages), pending)
				}
			}
			postAndCheck("first", 3)
			n.Crash()
			copied := t.TempDir()
			assert.NoError(t, os.CopyFS(copied, os.DirFS(n.Dir)))
			n.Start()
			postAndCheck("restarted", 6)

			var backup bytes.Buffer
			assert.NoError(t, n.Store().SaveSnapshot(f.Ctx(), &backup))
			postAndCheck("lost", 9)
			assert.NoError(t, n.Store().RestoreSnapshot(f.Ctx(), &backup))
			postAndCheck("restored", 9)

			n.Crash()
			assert.NoError(t, os.RemoveAll(n.Dir))
			assert.NoError(t, os.Rename(copied, n.Dir))
			n.Start()
			postAndCheck("the same indexes again", 6)

			n.Crash()
			assert.NoError(t, raftstore.RecoverPeers(n.Dir, "", raftstore.MachineFor(n.Config(), kinds.Apply), n.Config().Peers))
			n.Start()
			postAndCheck("recovered", 9)
		})
	}
}
