package netns_test

import (
	"bufio"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/e2e/netns"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRealHostIsReachedCutOffAndReachedAgain(t *testing.T) {
	n := netns.Require(t, 2)
	words := append(n.Command(0), "ip", "-4", "-o", "addr")
	out, err := exec.Command(words[0], words[1:]...).Output()
	if err != nil {
		t.Fatalf("listing the addresses inside: got the error %v, want none\n%s", err, out)
	}
	assert.Contains(t, string(out), n.Addr(0))
	assert.NotContains(t, string(out), n.Gateway()+"/")
	// A closed port refuses connections at once if its host is reachable; a
	// host that is cut off does not respond.
	refuses := func() bool {
		c, err := net.DialTimeout("tcp", net.JoinHostPort(n.Addr(0), "9"), 500*time.Millisecond)
		if err == nil {
			c.Close()
		}
		return err != nil && strings.Contains(err.Error(), "refused")
	}
	eventually := func(want bool, what string) {
		t.Helper()
		for range 40 {
			if refuses() == want {
				return
			}
		}
		t.Errorf("the host is not %s", what)
	}
	eventually(true, "there")
	if err := n.Cut(0); err != nil {
		t.Fatal(err)
	}
	eventually(false, "cut off")
	if err := n.Reconnect(0); err != nil {
		t.Fatal(err)
	}
	eventually(true, "there again")
}

// A firewall for one direction leaves the connections in the other one alone.
func TestRealConnectionsAreBlockedInOneDirection(t *testing.T) {
	n := netns.Require(t, 2)
	// A closed port refuses connections at once, unless a packet gets lost.
	refuses := func(from, to int) bool {
		words := append(n.Command(from), "timeout", "1", "bash", "-c", "< /dev/tcp/"+n.Addr(to)+"/9")
		out, _ := exec.Command(words[0], words[1:]...).CombinedOutput()
		return strings.Contains(string(out), "refused")
	}
	for which, lost := range map[netns.Connections][2]int{netns.Incoming: {1, 0}, netns.Outgoing: {0, 1}} {
		unblock, err := n.Block(0, which)
		if err != nil {
			t.Fatal(err)
		}
		if refuses(lost[0], lost[1]) {
			t.Errorf("%s: a connection from %d to %d gets through, want it blocked", which, lost[0], lost[1])
		} else if !refuses(lost[1], lost[0]) {
			t.Errorf("%s: a connection from %d to %d is blocked, want it to get through", which, lost[1], lost[0])
		}
		if err := unblock(); err != nil {
			t.Errorf("%s: unblocking: got the error %v, want none", which, err)
		} else if !refuses(lost[0], lost[1]) {
			t.Errorf("%s: a connection from %d to %d is still blocked, want it to get through", which, lost[0], lost[1])
		}
	}
}

func TestForwardRelaysAConnection(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		line, _ := bufio.NewReader(c).ReadString('\n')
		c.Write([]byte("echo " + line))
		c.Close()
	}()
	f, err := netns.Forward("127.0.0.1", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	c, err := net.Dial("tcp", f.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Write([]byte("hello\n"))
	if got, err := bufio.NewReader(c).ReadString('\n'); got != "echo hello\n" {
		t.Errorf("forwarded reply = %q, %v; want the line 'echo hello'", got, err)
	}
}
