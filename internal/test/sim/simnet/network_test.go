package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestANarrowLinkHoldsUpOneDirectionOfOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, time.Millisecond)
		a, b := n.Start("a"), n.Start("b")
		defer a.PowerOff()
		defer b.PowerOff()
		l := listen(t, b, ":80")
		connect := func() (here, there net.Conn) {
			here, err := a.Dial(t.Context(), "b:80")
			if err == nil {
				there, err = l.Accept()
			}
			if err != nil {
				t.Fatal(err)
			}
			return here, there
		}
		expect := func(what string, from, to net.Conn, size int, want error) {
			_, err := from.Write(make([]byte, size))
			if err := errors.Join(err, to.SetReadDeadline(time.Now().Add(5*time.Second))); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(to, make([]byte, size)); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
		n.UpdateLink("a", "b", func(l *Link) { l.MTUBlackholes++ })
		here, there := connect()
		expect("a small packet", here, there, MTU, nil)
		expect("a large packet", here, there, MTU+1, os.ErrDeadlineExceeded)
		expect("a small packet behind it", here, there, 1, os.ErrDeadlineExceeded)
		expect("a large packet in the other direction", there, here, MTU+1, nil)
		otherHere, otherThere := connect()
		expect("a small packet on another connection", otherHere, otherThere, 1, nil)
		n.UpdateLink("a", "b", func(l *Link) { l.MTUBlackholes-- })
		expect("a large packet after the fault", here, there, MTU+1, nil)
	})
}

func TestAClosedConnectionDeliversItsLostPacketsUnlessTheyAreDropped(t *testing.T) {
	for dropped, want := range map[bool]string{false: "late", true: ""} {
		synctest.Test(t, func(t *testing.T) {
			n := New(1, time.Millisecond)
			a, b := n.Start("a"), n.Start("b")
			defer a.PowerOff()
			defer b.PowerOff()
			l := listen(t, b, ":80")
			here, err := a.Dial(t.Context(), "b:80")
			if err != nil {
				t.Fatal(err)
			}
			there, err := l.Accept()
			n.UpdateLink("a", "b", func(l *Link) { l.Cuts++ })
			_, writeErr := here.Write([]byte("late"))
			if err := errors.Join(err, writeErr, here.Close()); err != nil {
				t.Fatal(err)
			}
			n.UpdateLink("a", "b", func(l *Link) { l.Cuts-- })
			if dropped {
				n.DropAbandoned()
			}
			if got, err := io.ReadAll(there); string(got) != want {
				t.Errorf("dropped is %t: the peer has read %q (%v), want %q", dropped, got, err, want)
			}
		})
	}
}
