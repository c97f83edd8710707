package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/local"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Files lists the files that the caller has uploaded.
func (c *Client) Files(ctx context.Context) (*api.FileList, error) {
	out := new(api.FileList)
	return out, c.get(ctx, "/v1/files", out)
}

// PruneFiles deletes the caller's uploaded files, except those of schedules and unfinished drivers.
func (c *Client) PruneFiles(ctx context.Context) (*api.PrunedFiles, error) {
	a, err := c.do(ctx, &request{method: http.MethodPost, path: "/v1/files/prune", key: NewKey()})
	if err != nil {
		return nil, err
	}
	out := &api.PrunedFiles{Retried: a.maybeExecuted && !a.repeated}
	return out, a.decode(out)
}

// missingFiles returns the files that must be sent, without duplicates, or an error if they exceed a limit.
func (c *Client) missingFiles(ctx context.Context, files ...*local.File) ([]*local.File, error) {
	var check api.FileCheck
	var distinct []*local.File
	for _, f := range files {
		if id := (api.File{SHA256: f.SHA256, Size: f.Size}); !slices.Contains(check.Files, id) {
			check.Files, distinct = append(check.Files, id), append(distinct, f)
		}
	}
	body, err := json.Marshal(check)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	a, err := c.do(ctx, &request{method: http.MethodPost, path: "/v1/files/check", body: body, readOnly: true})
	if err != nil {
		return nil, err
	}
	var reply api.MissingFiles
	err = a.decode(&reply)
	return slices.DeleteFunc(distinct, func(f *local.File) bool { return !slices.Contains(reply.Missing, f.SHA256) }), err
}

// checkSize refuses a large file that exceeds the limit per file, before time is spent on hashing it. The other limits
// depend on whether the cluster has the file already.
func (c *Client) checkSize(ctx context.Context, size int64) error {
	const quickToHash = 256 << 20
	if size <= quickToHash {
		return nil
	}
	_, err := c.missingFiles(ctx, &local.File{SHA256: strings.Repeat("0", 64), Size: size})
	if refused, ok := errors.AsType[*APIError](err); ok && !strings.Contains(refused.Message, sparkconf.UploadMaxFileSize.Name) {
		return nil // if it applies, the check with the real hash reports it
	}
	return err
}

// putFile sends a file to the servers in turn, until one confirms that the cluster has it.
func (c *Client) putFile(ctx context.Context, f *local.File, report func(sent int64)) error {
	var furthest int64
	for s := c.search(); ; {
		sent, err := c.putFileOnce(ctx, s.server(), f, report)
		switch {
		case err == nil:
			c.preferred.Store(int64(s.index))
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case f.Changed():
			return errors.New("it changed during the upload; try again when it is complete")
		case sent > furthest: // Config.RetryFor limits the time without progress
			furthest, s.since = sent, time.Now()
		}
		if err := s.next(ctx, err); err != nil {
			return err
		}
		if sent == f.Size { // perhaps only the response was lost
			c.preferred.Store(int64(s.index))
			if missing, err := c.missingFiles(ctx, f); err != nil || len(missing) == 0 {
				return err
			}
		}
	}
}

// slowestCopy is the speed, in bytes per second, at which a server that has received a file must store its copies.
const slowestCopy = 10 << 20

// putFileOnce sends a file to one server. That may take any time, as long as it does not stall for Config.AttemptTimeout.
func (c *Client) putFileOnce(ctx context.Context, server string, f *local.File, report func(sent int64)) (sent int64, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	body := &countingReader{Reader: f.Reader()}
	done := make(chan error, 1)
	go func() { done <- c.putBody(ctx, server, f, body) }()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(c.cfg.AttemptTimeout); ; {
		select {
		case err := <-done:
			return body.count.Load(), err
		case <-tick.C:
		}
		if n := body.count.Load(); n > sent {
			sent, deadline = n, time.Now().Add(c.cfg.AttemptTimeout)
			if sent == f.Size {
				deadline = deadline.Add(time.Duration(f.Size/slowestCopy) * time.Second)
			}
			report(sent)
		} else if time.Now().After(deadline) {
			cancel(errors.New("the upload has stalled"))
		}
	}
}

func (c *Client) putBody(ctx context.Context, server string, f *local.File, body io.Reader) error {
	reply, err := c.send(ctx, &request{method: http.MethodPut, path: "/v1/files/" + f.SHA256, stream: body, size: f.Size}, server, "")
	if err != nil {
		return fmt.Errorf("%s: %w", server, err)
	}
	defer reply.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(reply.Body, 64<<10)) // the status is enough
	if reply.StatusCode == http.StatusOK || reply.StatusCode == http.StatusCreated {
		return nil
	}
	refused := apiError(server, reply, text)
	refused.Outcome = "" // it doesn't matter, because a file that nothing refers to is deleted
	return refused
}

type countingReader struct {
	io.Reader
	count atomic.Int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count.Add(int64(n))
	return n, err
}
