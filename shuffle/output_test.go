//go:build linux && !portable

package shuffle

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

func TestTheHeaderOfAnEmptyBlockIsNotHeldBack(t *testing.T) {
	l := assert.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	nc := assert.Must(net.Dial("tcp", l.Addr().String()))
	defer nc.Close()
	o := newOutput(nc, time.Minute, 0 /* sendfileMin */)
	assert.NoError(t, o.writeBlock([]byte("header"), blocks.Block{}))
	assert.NoError(t, o.flush())
	assert.NoError(t, o.raw.Control(func(fd uintptr) {
		assert.Equal(t, "the bytes that the kernel has not sent", assert.Must(unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD)), 0)
	}))
}
