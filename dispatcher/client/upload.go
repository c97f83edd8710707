package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/local"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// This file uploads a submission's local files. Files are identified by their SHA-256, so the client first asks which
// ones the cluster lacks, and sends only those. The node that receives a file copies it to a majority of the nodes
// before it responds.

// UploadOptions configures Upload. The zero value is ready to use.
type UploadOptions struct {
	// Dir is where relative paths start; default: the working directory.
	Dir string
	// DryRun checks the files against the cluster's limits, but sends none.
	DryRun bool
	// Progress is called for each file that the cluster lacks: once before it is sent, even in a dry run, and then
	// repeatedly until it is stored. Calls never overlap. It may be nil.
	Progress func(UploadProgress)
}

// UploadProgress says how far the upload of one file has come.
type UploadProgress struct {
	Path   string // path of the file or directory
	Size   int64  // in bytes; for a directory, that of its archive
	Sent   int64  // starts again at 0 if a server fails
	Stored bool   // a majority of the nodes has the file
}

// Upload stores a submission's local files in the cluster, and returns a copy of the submission that refers to them.
// Pass that to Submit or SetSchedule within an hour, because files that nothing refers to are then deleted.
//
// Local files are the paths and file: URIs in AppResource, spark.jars, spark.files, spark.submit.pyFiles and
// spark.archives. Patterns are expanded, and directories are packed. Files that the same user has uploaded before
// are not sent again. If a server fails, the current file is sent to another one. Upload is always safe to repeat.
//
// Errors: *APIError, for example if a limit is exceeded; ErrUnavailable; ErrNotOffered; those of reading the files.
func (c *Client) Upload(ctx context.Context, r api.CreateRequest, opts UploadOptions) (api.CreateRequest, error) {
	set := local.Set{Dir: opts.Dir, Accept: func(f *local.File) error { return c.checkSize(ctx, f.Size) }}
	defer set.Close()
	resource, properties, err := set.Rewrite(ctx, r.AppResource, r.SparkProperties)
	if err == nil && len(set.Files) > 0 {
		err = c.uploadMissing(ctx, set.Files, opts)
	}
	if err != nil {
		return r, err
	}
	r.AppResource, r.SparkProperties = resource, properties
	return r, nil
}

// UploadForUpdate is like Upload, for the files that an update of the named schedule sets. Pass the result to
// UpdateSchedule.
func (c *Client) UploadForUpdate(ctx context.Context, name string, u api.ScheduleUpdate, opts UploadOptions) (api.ScheduleUpdate, error) {
	stored, err := c.ScheduleDefinition(ctx, name)
	if err != nil {
		return u, err
	}
	r := api.CreateRequest{SparkProperties: map[string]string{}}
	if u.AppResource != nil {
		r.AppResource = *u.AppResource
	}
	for key, value := range u.SparkProperties {
		if value != nil {
			r.SparkProperties[key] = *value
		}
	}
	if r, err = c.Upload(ctx, r, opts); err != nil {
		return u, err
	}
	// Upload packs the directories in spark.files and moves them to spark.archives. Unless the update replaces that
	// property, they must be added to the schedule's stored archives.
	archives := sparkconf.Archives.Name
	if _, replaced := u.SparkProperties[archives]; !replaced && r.SparkProperties[archives] != "" {
		if r.SparkProperties[archives], err = addArchives(stored.Submission.SparkProperties, r.SparkProperties[archives]); err != nil {
			return u, err
		}
	}
	if u.AppResource != nil {
		u.AppResource = &r.AppResource
	}
	u.SparkProperties = maps.Clone(u.SparkProperties)
	// If spark.files had only directories, r no longer has it, so the update must remove the stored value. Otherwise,
	// the loop below sets it again.
	if files := sparkconf.Files.Name; u.SparkProperties[files] != nil {
		delete(u.SparkProperties, files)
		if _, had := stored.Submission.SparkProperties[files]; had {
			u.SparkProperties[files] = nil
		}
	}
	for key, value := range r.SparkProperties {
		u.SparkProperties[key] = &value
	}
	return u, nil
}

// addArchives returns the spark.archives of the stored properties, with the packed directories appended. A directory
// replaces the stored archive that has the same name.
func addArchives(stored map[string]string, directories string) (string, error) {
	if strings.Contains(stored[sparkconf.Archives.Name], redact.Mask) {
		return "", errors.New("cannot add a directory to the schedule's stored archives, because their list contains a redacted secret; " +
			"specify the archives again too")
	}
	added, err := uploadref.ParseLists(directories)
	if err != nil {
		return "", err
	}
	kept := slices.DeleteFunc(sparkconf.Archives.Get(sparkconf.View(stored)), func(entry string) bool {
		return slices.ContainsFunc(added, func(r uploadref.Ref) bool { return strings.HasSuffix(entry, "#"+r.Alias) })
	})
	return strings.Join(append(kept, directories), ","), nil
}

// Files lists the files that the caller has uploaded.
func (c *Client) Files(ctx context.Context) (*api.FileList, error) {
	return fetch[api.FileList](ctx, c, "/v1/files")
}

// PruneFiles deletes the caller's uploaded files, except those of schedules and unfinished drivers.
func (c *Client) PruneFiles(ctx context.Context) (*api.PrunedFiles, error) {
	return call[api.PrunedFiles](ctx, c, &request{method: http.MethodPost, path: "/v1/files/prune", key: NewKey()})
}

// renewInterval is how often a slow upload renews the files that have already arrived. The cluster keeps a file that
// nothing refers to for only an hour.
const renewInterval = 10 * time.Minute

// uploadMissing sends those of the files that the cluster lacks, one after the other, and reports the progress.
// Meanwhile, a goroutine repeats the check of all files, which keeps them from expiring.
func (c *Client) uploadMissing(ctx context.Context, files []*local.File, opts UploadOptions) error {
	missing, err := c.missingFiles(ctx, files...)
	if err != nil {
		return fmt.Errorf("cannot upload the files: %w", err)
	}
	if opts.Progress == nil {
		opts.Progress = func(UploadProgress) {}
	}
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	renewing.Go(func() {
		for retry.Sleep(ctx, renewInterval) {
			_, _ = c.missingFiles(ctx, files...) // if a file expires after all, the submission is refused
		}
	})
	for _, f := range missing {
		report := func(sent int64) { opts.Progress(UploadProgress{Path: f.Path, Size: f.Size, Sent: sent}) }
		report(0)
		if opts.DryRun {
			continue
		}
		if err := c.putFile(ctx, f, report); err != nil {
			return fmt.Errorf("cannot upload %s: %w", f.Path, err)
		}
		opts.Progress(UploadProgress{Path: f.Path, Size: f.Size, Sent: f.Size, Stored: true})
	}
	return nil
}

// missingFiles returns the files that must be sent, without duplicates, or an error if they exceed a limit. As a side
// effect, the cluster keeps the other files for another hour.
func (c *Client) missingFiles(ctx context.Context, files ...*local.File) ([]*local.File, error) {
	var check api.FileCheck
	var distinct []*local.File
	for _, f := range files {
		if id := (api.File{SHA256: f.SHA256, Size: f.Size}); !slices.Contains(check.Files, id) {
			check.Files = append(check.Files, id)
			distinct = append(distinct, f)
		}
	}
	reply, err := post[api.MissingFiles](ctx, c, &request{path: "/v1/files/check", readOnly: true}, check)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(distinct, func(f *local.File) bool { return !slices.Contains(reply.Missing, f.SHA256) }), nil
}

// checkSize rejects a large file that exceeds the limit per file, before time is spent on hashing it. It asks the
// cluster about a file of this size with a dummy hash. Refusals for the other limits are ignored, because those depend
// on whether the cluster has the file already.
func (c *Client) checkSize(ctx context.Context, size int64) error {
	const quickToHash = 256 << 20
	if size <= quickToHash {
		return nil
	}
	_, err := c.missingFiles(ctx, &local.File{SHA256: strings.Repeat("0", 64), Size: size})
	if refused, ok := errors.AsType[*APIError](err); ok && !refused.Is(refusal.FileTooLarge) {
		return nil // if any other limit is exceeded, the check with the real hash reports it
	}
	return err
}

// putFile sends a file to the servers in turn, until one confirms that the cluster has it. Each attempt starts from the
// beginning of the file, and calls report with the number of bytes that it has sent.
func (c *Client) putFile(ctx context.Context, f *local.File, report func(sent int64)) error {
	var furthest int64
	for fo := c.newFailover(); ; {
		sent, err := c.putFileOnce(ctx, fo.server(), f, report)
		switch {
		case err == nil:
			c.preferred.Store(int64(fo.index))
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case f.Changed():
			return errors.New("it changed during the upload; try again when it is complete")
		case sent > furthest: // Config.RetryFor limits the time without progress
			furthest, fo.failingSince = sent, time.Now()
		}
		if err := fo.next(ctx, err); err != nil {
			return err
		}
		if sent == f.Size { // perhaps only the response was lost
			// missingFiles starts at the preferred server. Make that the next one, instead of the one that has just failed.
			c.preferred.Store(int64(fo.index))
			if missing, err := c.missingFiles(ctx, f); err != nil || len(missing) == 0 {
				return err
			}
		}
	}
}

// minCopyRate is the lowest speed, in bytes per second, at which a server is expected to copy a received file to the
// other nodes. It determines how much longer the client waits for the response after the last byte.
const minCopyRate = 10 << 20

// putFileOnce sends a file to one server, and returns how many bytes it has sent. That may take any time, as long as it
// does not stall for Config.AttemptTimeout. The request runs in a goroutine, while the caller's goroutine polls its
// progress and calls report.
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
				deadline = deadline.Add(time.Duration(f.Size/minCopyRate) * time.Second)
			}
			report(sent)
		} else if time.Now().After(deadline) {
			cancel(errors.New("the upload has stalled"))
		}
	}
}

// putBody sends the request that uploads f, whose contents body provides.
func (c *Client) putBody(ctx context.Context, server string, f *local.File, body io.Reader) error {
	resp, err := c.send(ctx, &request{method: http.MethodPut, path: "/v1/files/" + f.SHA256, stream: body, size: f.Size}, server, "")
	if err != nil {
		return fmt.Errorf("%s: %w", server, err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBytes)) // the status is enough
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusCreated {
		return nil
	}
	refused := parseAPIError(server, resp, text)
	refused.Outcome = "" // the outcome doesn't matter, because a file that nothing refers to is deleted
	return refused
}

// countingReader counts the bytes that have been read, so that another goroutine can watch the progress.
type countingReader struct {
	io.Reader
	count atomic.Int64
}

// Read implements io.Reader.
func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count.Add(int64(n))
	return n, err
}
