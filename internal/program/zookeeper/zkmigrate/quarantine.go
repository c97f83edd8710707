package zkmigrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// saveQuarantine saves the drivers that a report leaves out. It updates the file of an earlier run of the same
// migration, but never overwrites another one.
func saveQuarantine(name string, c *comparison, r *Report) error {
	if len(r.Quarantine) > 0 {
		// An empty file claims the name, because the rename below would replace anything.
		if f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
			_ = f.Close()
		} else if !os.IsExist(err) {
			return err
		}
	}
	earlier, err := readQuarantine(name, c, r.Quarantine)
	if len(r.Quarantine)+len(earlier) == 0 {
		return nil // nothing has to be written, so it doesn't matter what the file is
	}
	if err != nil {
		return err
	}
	// A driver that can now be imported must leave the file, or somebody would submit it again.
	all := append([]Quarantined{}, r.Quarantine...)
	for _, q := range earlier {
		if c.now[q.ID] == nil || !c.recognizes(q) {
			all = append(all, q)
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s keeps an earlier entry for %s, which has changed or gone in ZooKeeper; "+
				"check whether it has run before you submit it again", name, printable(q.ID)))
		}
	}
	raw, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	if name, err = filepath.EvalSymlinks(name); err != nil {
		return err
	}
	return durable.WriteFile(name, append(raw, '\n'), 0o600)
}

// readQuarantine returns the drivers in the file of an earlier run, or an error if it is some other file.
func readQuarantine(name string, c *comparison, now []Quarantined) ([]Quarantined, error) {
	other := fmt.Errorf("%s: file exists and is not from this migration; choose another name for --quarantine", name)
	if info, err := os.Stat(name); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, other
	}
	raw, err := textfile.ReadRaw(name)
	if err != nil {
		return nil, err
	}
	if whole, _ := json.MarshalIndent(now, "", "  "); bytes.HasPrefix(append(whole, '\n'), raw) {
		return nil, nil // it has nothing else, although its writer may have been interrupted
	}
	var earlier []Quarantined
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if d.Decode(&earlier) != nil || !json.Valid(raw) || earlier == nil || len(earlier) > 0 && !slices.ContainsFunc(earlier, c.recognizes) {
		return nil, other
	}
	return earlier, nil
}

// recognizes reports whether ZooKeeper holds this very driver, or did at the import.
func (c *comparison) recognizes(q Quarantined) bool {
	sum, e := digest(q.Driver, q.Data), c.now[q.ID]
	return e != nil && e.digest == sum || c.then[q.ID].Digest == sum
}
