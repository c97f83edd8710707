package nodeadmin

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
)

// BackupOptions are the operator's settings for automatic backups. If Dir is empty, no backups are saved.
type BackupOptions struct {
	Dir       string
	Interval  time.Duration // at least a second
	Keep      int           // how many backups to keep; at least 1
	WithFiles bool          // include all uploaded files, and not only those that are needed
	// URL is what the operator gave as the directory, if that looks like a URL. Resolve sets it. Dir is still a local
	// directory.
	URL string
}

// FlagSet is the part of a flag.FlagSet or a pflag.FlagSet that Define needs.
type FlagSet interface {
	StringVar(p *string, name, value, usage string)
	DurationVar(p *time.Duration, name string, value time.Duration, usage string)
	IntVar(p *int, name string, value int, usage string)
}

// Define defines the flags that all programs have. A program with uploaded files defines --backup-with-files itself.
func (o *BackupOptions) Define(set FlagSet) {
	set.StringVar(&o.Dir, "backup-dir", "",
		"directory in which this node saves backups; nodes and clusters can share one (default: no automatic backups)")
	set.DurationVar(&o.Interval, "backup-interval", time.Hour, "how often to save a backup, at least 1s")
	set.IntVar(&o.Keep, "backup-keep", 24, "how many of this node's backups to keep")
}

// urlScheme matches the start of a URL, such as s3://bucket.
var urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:/`)

// Resolve validates the parsed flags, and returns the options for a Saver, with an absolute Dir. isSet reports whether
// the operator has given a flag. Resolve does not touch the directory, so that a node starts even if the directory
// hangs.
func (o BackupOptions) Resolve(dataDir string, isSet func(flag string) bool) (BackupOptions, error) {
	var errs []error
	reject := func(flag, format string, args ...any) {
		errs = append(errs, console.BlameSettings(fmt.Errorf("--"+flag+" "+format, args...), flag, "backup-dir"))
	}
	if o.Dir == "" {
		for _, name := range []string{"backup-interval", "backup-keep", "backup-with-files"} {
			if isSet(name) {
				reject(name, "needs --backup-dir, the directory for the backups")
			}
		}
		return BackupOptions{}, errors.Join(errs...)
	}
	if o.Interval < time.Second {
		reject("backup-interval", "%s: must be at least 1s", o.Interval)
	}
	if o.Keep < 1 {
		reject("backup-keep", "%d: must be at least 1", o.Keep)
	}
	dir, dirErr := filepath.Abs(o.Dir)
	absDataDir, dataErr := filepath.Abs(dataDir)
	if relative, err := filepath.Rel(absDataDir, dir); err == nil && filepath.IsLocal(relative) {
		err := fmt.Errorf("--backup-dir %s: must be outside the data directory, which is emptied before a restore", o.Dir)
		errs = append(errs, console.BlameSettings(err, "backup-dir", "data-dir"))
	}
	if urlScheme.MatchString(o.Dir) {
		o.URL = o.Dir
	}
	o.Dir = dir
	return o, errors.Join(append(errs, dirErr, dataErr)...)
}

// CheckLocal returns an error if the operator has given a URL as the directory, and so probably expects the backups on
// other storage than they go to.
func (o BackupOptions) CheckLocal() error {
	if o.URL == "" {
		return nil
	}
	return fmt.Errorf("--backup-dir %s is a URL, but backups only go to a directory, in this case %s; mount the storage, and give its path",
		o.URL, o.Dir)
}
