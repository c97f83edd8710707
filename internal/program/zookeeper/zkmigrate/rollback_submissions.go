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
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// The endings of the saved files. Only those with toRepeat are submitted without a check.
const (
	toRepeat       = ".json"
	unlessLaunched = ".json.unless-launched"
	outdated       = ".outdated"
)

// saveSubmissions saves the submission of each driver that has yet to run and that the old dispatcher won't know. Each
// file is a request of Spark's REST protocol.
func (r *Rollback) saveSubmissions(ctx context.Context, o Options, target RollbackTarget) error {
	files := map[string]string{} // the ids of the drivers, by file
	for _, d := range r.Unknown {
		switch state, name := fsm.DriverState(d.State), filepath.Join(o.Submissions, url.PathEscape(d.ID)); {
		case state == fsm.DriverLaunching:
			files[name+unlessLaunched] = d.ID
		case !state.Active():
			files[name+toRepeat] = d.ID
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

// setOutdatedAside renames the submissions of an earlier rollback that must no longer be repeated.
func (r *Rollback) setOutdatedAside(dir string, current map[string]string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		if _, wanted := current[file]; wanted || !strings.HasSuffix(file, toRepeat) && !strings.HasSuffix(file, unlessLaunched) {
			continue
		}
		id, _ := url.PathUnescape(strings.TrimSuffix(strings.TrimSuffix(e.Name(), unlessLaunched), toRepeat))
		if _, known := r.known[id]; !known {
			r.warn("%s is not part of this plan; check whether it has run before you submit it", file)
			continue
		}
		err = errors.Join(err, os.Rename(file, file+outdated))
		r.warn("%s must not be submitted any more, and now ends in %s", file, outdated)
	}
	return err
}

// saveSubmission keeps a file that exists, because the operator may have filled in its secrets.
func (r *Rollback) saveSubmission(ctx context.Context, target RollbackTarget, id, file string) error {
	data, err := textfile.ReadRaw(file)
	if errors.Is(err, fs.ErrNotExist) {
		if data, err = requestFor(ctx, target, id); err == nil {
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

func requestFor(ctx context.Context, target RollbackTarget, id string) ([]byte, error) {
	d, err := target.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(api.CreateRequest{
		Action: "CreateSubmissionRequest", ClientSparkVersion: "3.5.0", // Spark's dispatcher requires a version, but ignores it
		AppResource: d.AppResource, MainClass: d.MainClass, AppArgs: append([]string{}, d.AppArgs...),
		SparkProperties: orEmpty(d.Properties), EnvironmentVariables: orEmpty(d.Environment),
	}, "", "  ")
	return append(data, '\n'), err
}

func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
