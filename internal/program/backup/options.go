package backup

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"time"
)

// Options are the operator's choices. Without Dir, there are no automatic backups.
type Options struct {
	Dir       string
	Interval  time.Duration // at least a second
	Keep      int           // at least 1
	WithFiles bool
	// URL is what the operator gave as the directory, if that looks like a URL. Dir is a local directory all the same.
	URL string
}

// FlagSet is a set of package flag or pflag.
type FlagSet interface {
	StringVar(p *string, name, value, usage string)
	DurationVar(p *time.Duration, name string, value time.Duration, usage string)
	IntVar(p *int, name string, value int, usage string)
}

// Define defines the flags that all programs have.
func (o *Options) Define(set FlagSet) {
	set.StringVar(&o.Dir, "backup-dir", "",
		"directory in which this node saves backups; nodes and clusters can share one (default: no automatic backups)")
	set.DurationVar(&o.Interval, "backup-interval", time.Hour, "how often to save a backup, at least 1s")
	set.IntVar(&o.Keep, "backup-keep", 24, "how many of this node's backups to keep")
}

var urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:/`)

// Resolve checks the parsed flags, and returns the options for a Saver. It does not touch the directory, so that a
// node starts even if that hangs.
func (o Options) Resolve(dataDir string, isSet func(flag string) bool) (Options, error) {
	var wrong []error
	if o.Dir == "" {
		for _, name := range []string{"backup-interval", "backup-keep", "backup-with-files"} {
			if isSet(name) {
				wrong = append(wrong, fmt.Errorf("--%s needs --backup-dir, the directory for the backups", name))
			}
		}
		return Options{}, errors.Join(wrong...)
	}
	if o.Interval < time.Second {
		wrong = append(wrong, fmt.Errorf("--backup-interval %s: must be at least 1s", o.Interval))
	}
	if o.Keep < 1 {
		wrong = append(wrong, fmt.Errorf("--backup-keep %d: must be at least 1", o.Keep))
	}
	dir, dirErr := filepath.Abs(o.Dir)
	data, dataErr := filepath.Abs(dataDir)
	if below, err := filepath.Rel(data, dir); err == nil && filepath.IsLocal(below) {
		wrong = append(wrong, fmt.Errorf("--backup-dir %s: must be outside the data directory, which is emptied before a restore", o.Dir))
	}
	if urlScheme.MatchString(o.Dir) {
		o.URL = o.Dir
	}
	o.Dir = dir
	return o, errors.Join(append(wrong, dirErr, dataErr)...)
}

// CheckLocal returns an error if the operator seems to expect the backups on other storage than they go to.
func (o Options) CheckLocal() error {
	if o.URL == "" {
		return nil
	}
	return fmt.Errorf("--backup-dir %s is a URL, but backups only go to a directory, in this case %s; mount the storage, and give its path",
		o.URL, o.Dir)
}
