package zkmigrate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// The old dispatcher doesn't know the drivers that were submitted after the migration. For those that have yet to run,
// a rollback saves the submissions in files, which an operator sends to the old dispatcher.

// The suffixes of the saved files.
const (
	suffixRepeat         = ".json"                 // to be submitted again
	suffixUnlessLaunched = ".json.unless-launched" // to be submitted only if Mesos has no task for the driver
	suffixOutdated       = ".outdated"             // appended to a file that must no longer be submitted
)

// saveSubmissions saves the submission of each driver that has yet to run, and that the old dispatcher won't know, in
// Options.Submissions. Each file is a request of Spark's REST protocol.
func (r *Rollback) saveSubmissions(ctx context.Context, o Options, target RollbackTarget) error {
	files := map[string]string{} // driver IDs, by the path of their file
	for _, d := range r.Unknown {
		switch state, name := fsm.DriverState(d.State), filepath.Join(o.Submissions, url.PathEscape(d.ID)); {
		case state == fsm.DriverLaunching:
			files[name+suffixUnlessLaunched] = d.ID
		case !state.Active():
			files[name+suffixRepeat] = d.ID
		}
	}
	if o.DryRun {
		return nil
	}
	if o.Submissions == "" {
		if len(files) > 0 {
			r.warn("to save the submissions of the drivers that have yet to run, repeat the command with --save-submissions DIR")
		}
		return nil
	}
	if err := errors.Join(durable.MkdirAll(o.Submissions, 0o700), r.setOutdatedAside(o.Submissions, files)); err != nil {
		return fmt.Errorf("save the submissions: %w", err)
	}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		if err := r.saveSubmission(ctx, target, files[file], file); err != nil {
			return fmt.Errorf("save the submission of %s: %w", printable(files[file]), err)
		}
	}
	return nil
}

// setOutdatedAside renames the submissions that an earlier rollback has saved in dir, and that must no longer be
// repeated. current has the files of this rollback. Files of drivers that the cluster doesn't know only get a warning.
func (r *Rollback) setOutdatedAside(dir string, current map[string]string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		isSubmission := strings.HasSuffix(file, suffixRepeat) || strings.HasSuffix(file, suffixUnlessLaunched)
		if _, wanted := current[file]; wanted || !isSubmission {
			continue
		}
		id, _ := url.PathUnescape(strings.TrimSuffix(strings.TrimSuffix(e.Name(), suffixUnlessLaunched), suffixRepeat))
		if _, known := r.known[id]; !known {
			r.warn("%s is not part of this plan; check whether it has run before you submit it", file)
			continue
		}
		err = errors.Join(err, os.Rename(file, file+suffixOutdated))
		r.warn("%s must not be submitted any more, and now ends in %s", file, suffixOutdated)
	}
	return err
}

// saveSubmission saves one driver's submission, and warns if it needs editing. It keeps a file that already exists,
// because the operator may have filled in its secrets.
func (r *Rollback) saveSubmission(ctx context.Context, target RollbackTarget, id, file string) error {
	data, err := textfile.ReadRaw(file)
	if errors.Is(err, fs.ErrNotExist) {
		if data, err = submissionJSON(ctx, target, id); err == nil {
			err = durable.WriteFile(file, data, 0o600)
		}
	}
	if err != nil {
		return err
	}
	r.Saved = append(r.Saved, file)
	if bytes.Contains(data, []byte(redact.Mask)) {
		r.warn("%s lacks its secrets; replace each %s before you submit it", file, redact.Mask)
	}
	if bytes.Contains(data, []byte(uploadref.Prefix)) || bytes.Contains(data, []byte(sparkconf.DriverCommand.Name)) {
		r.warn("%s uses uploaded files or a shell command, which the old dispatcher does not support; change it before you submit it", file)
	}
	return nil
}

// submissionJSON returns the request that submits a driver to Spark's dispatcher. The cluster has redacted its secrets.
func submissionJSON(ctx context.Context, target RollbackTarget, id string) ([]byte, error) {
	d, err := target.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(api.CreateRequest{
		Action:             "CreateSubmissionRequest",
		ClientSparkVersion: "3.5.0", // Spark's dispatcher requires a version, but ignores it
		AppResource:        d.AppResource, MainClass: d.MainClass, AppArgs: append([]string{}, d.AppArgs...),
		SparkProperties: orEmpty(d.Properties), EnvironmentVariables: orEmpty(d.Environment),
	}, "", "  ")
	return append(data, '\n'), err
}

// orEmpty replaces a nil map with an empty one, which is encoded as {} rather than null.
func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
