package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// target is a member that a file is sent to.
type target struct {
	raftstore.Member
	peer   *peer
	result chan error // the second reply, which comes early if the member fails
	err    error      // why it has dropped out
}

// fanOut sends one file to all members at once. It continues for as long as a majority does.
type fanOut struct {
	size    int64
	targets []*target
}

// replicate returns once a majority of the voters has verified and synced a file.
func (s *Store) replicate(ctx context.Context, q request, r io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the connections
	out := &fanOut{size: q.Size}
	var connecting sync.WaitGroup
	for _, m := range s.cfg.Log.Status().Members {
		t := &target{Member: m, result: make(chan error, 1)}
		out.targets = append(out.targets, t)
		connecting.Go(func() {
			if t.peer, _, t.err = s.call(ctx, m, q); t.err == nil {
				go t.awaitResult()
			}
		})
	}
	connecting.Wait()
	if err := out.err(); err != nil {
		return err
	}
	n, err := io.CopyBuffer(out, io.LimitReader(r, q.Size), make([]byte, bufferSize))
	if err := out.err(); err != nil {
		return err
	}
	if n < q.Size {
		return fmt.Errorf("%w: the transfer ended after %d of %d bytes: %w", ErrUnavailable, n, q.Size, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	defer time.AfterFunc(stallTimeout, cancel).Stop()
	for _, t := range out.targets {
		if t.err == nil {
			t.err = <-t.result
		}
	}
	return out.err()
}

// awaitResult waits for as long as the transfer takes, and then ends it.
func (t *target) awaitResult() {
	patient := peer{conn: t.peer.conn, timeout: 24 * time.Hour}
	_, err := patient.awaitReply()
	t.result <- err
	t.peer.Close()
}

func (f *fanOut) Write(p []byte) (int, error) {
	for _, t := range f.targets {
		if t.err != nil {
			continue
		}
		if _, t.err = t.peer.Write(p); t.err != nil {
			t.peer.Close()
			if why := <-t.result; !errors.Is(t.err, os.ErrDeadlineExceeded) {
				t.err = cmp.Or(why, t.err)
			}
		}
	}
	return len(p), f.err()
}

// err returns nil while a majority is left.
func (f *fanOut) err() error {
	if majority(f.targets, func(t *target) (voter, agrees bool) { return t.Voter, t.err == nil }) {
		return nil
	}
	var reasons []string
	for _, t := range f.targets {
		switch {
		case errors.Is(t.err, ErrMismatch):
			return ErrMismatch
		case errors.Is(t.err, ErrNoSpace):
			return noRoom(f.size)
		case t.err != nil:
			reasons = append(reasons, t.ID+": "+t.err.Error())
		}
	}
	return fmt.Errorf("%w: a majority is needed (%s)", ErrUnavailable, strings.Join(reasons, "; "))
}

// majority reports whether more than half of the voters agree.
func majority[M any](members []M, ask func(M) (voter, agrees bool)) bool {
	lead := 0
	for _, m := range members {
		switch voter, agrees := ask(m); {
		case voter && agrees:
			lead++
		case voter:
			lead--
		}
	}
	return lead > 0
}
