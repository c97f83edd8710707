package simnet

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func listen(t *testing.T, p *Process, addr string) net.Listener {
	t.Helper()
	l, err := p.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestAnAddressOfAnotherNetworkIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := Loopback(t), Loopback(t)
		listen(t, ours, ":0")
		if _, err := ours.Dial(t.Context(), listen(t, theirs, ":0").Addr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Dial = %v, want a refusal", err)
		}
	})
}

func TestAWriterWaitsForItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Loopback(t)
		l := listen(t, p, "localhost:80")
		writer, err := p.Dial(t.Context(), "localhost:80")
		if err != nil {
			t.Fatal(err)
		}
		reader, err := l.Accept()
		err = errors.Join(err, writer.SetWriteDeadline(time.Now().Add(time.Second)))
		part := make([]byte, 1<<20)
		for sent := 0; err == nil && sent <= 2*window; sent += len(part) {
			_, err = writer.Write(part)
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("writing to a peer that does not read: %v, want a timeout", err)
		}
		time.AfterFunc(time.Second, func() { reader.Close() })
		for err = writer.SetWriteDeadline(time.Time{}); err == nil; {
			_, err = writer.Write(part)
		}
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("writing to a peer that has left: %v, want a reset", err)
		}
	})
}
