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

// The quarantine file is a JSON array of the drivers that a migration has left out. An operator submits them again from
// there, so the file must neither lose a driver nor list one that has been imported.

// saveQuarantine saves the quarantined drivers of r to the named file. It updates the file of an earlier run of the
// same migration, but never overwrites any other file.
func saveQuarantine(name string, c *comparison, r *Report) error {
	if len(r.Quarantine) > 0 {
		// Create the file exclusively to claim its name, because durable.WriteFile would replace anything.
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
	// Keep only those earlier entries that this run knows nothing about. A driver that can now be imported must leave
	// the file, or somebody would submit it again.
	all := append([]Quarantined{}, r.Quarantine...)
	for _, q := range earlier {
		if c.stored[q.ID] == nil || !c.recognizes(q) {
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

// readQuarantine returns the drivers in the file of an earlier run, or an error if the file is not from this migration.
// It returns no drivers if the file has nothing beyond current, the drivers that are about to be saved.
func readQuarantine(name string, c *comparison, current []Quarantined) ([]Quarantined, error) {
	errOtherFile := fmt.Errorf("%s: file exists and is not from this migration; choose another name for --quarantine", name)
	if info, err := os.Stat(name); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, errOtherFile
	}
	raw, err := textfile.ReadRaw(name)
	if err != nil {
		return nil, err
	}
	// A prefix of the new content is an empty file, an identical one, or one whose writer was interrupted.
	if whole, _ := json.MarshalIndent(current, "", "  "); bytes.HasPrefix(append(whole, '\n'), raw) {
		return nil, nil
	}
	var earlier []Quarantined
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if d.Decode(&earlier) != nil || !json.Valid(raw) || earlier == nil { // not exactly one array of drivers
		return nil, errOtherFile
	}
	if len(earlier) > 0 && !slices.ContainsFunc(earlier, c.recognizes) { // the drivers of another migration
		return nil, errOtherFile
	}
	return earlier, nil
}

// recognizes reports whether ZooKeeper holds exactly this driver, or did at the time of the import.
func (c *comparison) recognizes(q Quarantined) bool {
	sum, e := digest(q.Driver, q.Data), c.stored[q.ID]
	return (e != nil && e.digest == sum) || c.recorded[q.ID].Digest == sum
}
