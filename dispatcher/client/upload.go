package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/local"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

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
	Path   string // of the file or directory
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

// renewEvery is how often a slow upload renews the files that have arrived, which are kept for an hour.
const renewEvery = 10 * time.Minute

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
		for retry.Sleep(ctx, renewEvery) {
			_, _ = c.missingFiles(ctx, files...) // if a file expires after all, the submission is refused
		}
	})
	for _, f := range missing {
		report := func(sent int64) { opts.Progress(UploadProgress{Path: f.Path, Size: f.Size, Sent: sent}) }
		if report(0); opts.DryRun {
			continue
		}
		if err := c.putFile(ctx, f, report); err != nil {
			return fmt.Errorf("cannot upload %s: %w", f.Path, err)
		}
		opts.Progress(UploadProgress{Path: f.Path, Size: f.Size, Sent: f.Size, Stored: true})
	}
	return nil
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
	if files := sparkconf.Files.Name; u.SparkProperties[files] != nil { // it is gone if it had only directories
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

// addArchives returns the stored archives and the packed directories of spark.files, which replace only the
// archives with the same names.
func addArchives(stored map[string]string, directories string) (string, error) {
	if strings.Contains(stored[sparkconf.Archives.Name], redact.Mask) {
		return "", errors.New("cannot add a directory to the schedule's stored archives, because their list contains a redacted secret; " +
			"specify the archives again too")
	}
	added, err := uploadref.In(directories)
	kept := slices.DeleteFunc(sparkconf.Archives.Get(sparkconf.View(stored)), func(entry string) bool {
		return slices.ContainsFunc(added, func(r uploadref.Ref) bool { return strings.HasSuffix(entry, "#"+r.Alias) })
	})
	return strings.Join(append(kept, directories), ","), err
}
