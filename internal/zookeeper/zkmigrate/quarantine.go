package zkmigrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// The quarantine file is a JSON array of the drivers that a migration has left out. An operator submits them again from
// there, so the file must neither lose a driver nor list one that has been imported.

// leaveOut saves the quarantined drivers to file. Without a file, no driver may be left out.
func (c *comparison) leaveOut(quarantined []Quarantined, file string) (warnings []string, err error) {
	if file != "" {
		if warnings, err = saveQuarantine(file, c, quarantined); err != nil {
			err = fmt.Errorf("save the drivers that are left out: %w", err)
		}
	} else if len(quarantined) > 0 {
		err = fmt.Errorf("%w: %d of %d; nothing was changed", ErrQuarantine, len(quarantined), len(c.plan.Drivers)+len(c.plan.Quarantine))
	}
	return warnings, err
}

// saveQuarantine saves the quarantined drivers to the named file. It updates the file of an earlier run of the
// same migration, but never overwrites any other file.
func saveQuarantine(name string, c *comparison, quarantined []Quarantined) (warnings []string, _ error) {
	if len(quarantined) > 0 {
		// Create the file exclusively to claim its name, because durable.WriteFile would replace anything.
		if f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
			_ = f.Close()
		} else if !os.IsExist(err) {
			return nil, err
		}
	}
	earlier, err := readQuarantine(name, c, quarantined)
	if len(quarantined)+len(earlier) == 0 {
		return nil, nil // nothing has to be written, so it doesn't matter what the file is
	}
	if err != nil {
		return nil, err
	}
	// Keep only those earlier entries that this run knows nothing about. A driver that can now be imported must leave
	// the file, or somebody would submit it again.
	all := append([]Quarantined{}, quarantined...)
	for _, q := range earlier {
		if c.stored[q.ID] == nil || !c.recognizes(q) {
			all = append(all, q)
			warnings = append(warnings, fmt.Sprintf("%s keeps an earlier entry for %s, which has changed or gone in ZooKeeper; "+
				"check whether it has run before you submit it again", name, printable(q.ID)))
		}
	}
	raw, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return warnings, err
	}
	if name, err = filepath.EvalSymlinks(name); err != nil {
		return warnings, err
	}
	return warnings, durable.WriteFile(name, append(raw, '\n'), 0o600)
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
