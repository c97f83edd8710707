package storetest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Rollback says whether the previous release of a program could read what the current one writes.
type Rollback struct {
	// Possible is false if the previous release would refuse ordinary data, as after most conversions.
	Possible bool `json:"possible"`
	// Limits says what prevents a rollback, or what would, such as a value in a new field.
	Limits []string `json:"limits,omitempty"`
}

// String describes the rollback and its limits for people.
func (r Rollback) String() string {
	switch limits := "\n\t" + strings.Join(r.Limits, "\n\t"); {
	case !r.Possible:
		return "a rollback is not possible, so stop all nodes and upgrade them together:" + limits
	case len(r.Limits) > 0:
		return "a rollback is possible, within these limits:" + limits
	}
	return "a rollback is possible"
}

// CheckTypes fails if the program could not read the data of one of its earlier releases. It names each field and the remedy.
// Pass it the Config and the apply function that the program passes to raftstore.Replicate:
//
//	func TestTypes(t *testing.T) { storetest.CheckTypes(t, "testdata/types.json", config(), kinds.Apply) }
//
// The file has a description of each release's types. If the check passes, and the types, conversions or Config.Version have changed,
// CheckTypes adds a release to it. Commit that file. Delete a release from it if it was never deployed, or once no node or
// backup has its data.
//
// The result is about the latest change in the file, even if you have deployed that already. It is also logged, and noted in the file.
func CheckTypes[S, C, R any](t TB, file string, cfg raftstore.Config, apply func(*S, C) (R, error)) Rollback {
	t.Helper()
	rollback, err := checkTypes(file, cmp.Or(cfg.Version, 1), typed.Of(raftstore.MachineFor(cfg, apply)))
	if err != nil {
		t.Fatal(err)
	} else if t, ok := t.(interface{ Log(...any) }); ok {
		t.Log("across the latest change in", file+",", rollback)
	}
	return rollback
}

// release is an element of the JSON list in the file of CheckTypes, which is ordered from oldest to newest.
type release struct {
	Number      int             `json:"release"`     // one more than that of the previous release, or 1
	Rollback    Rollback        `json:"rollback"`    // from this release to the previous one
	Description json.RawMessage `json:"description"` // the schema of the release's types

	types *schema.Schema // parsed from Description
}

// checkTypes implements CheckTypes. It returns the rollback from the program's types to the release before them.
func checkTypes(file string, version uint32, machine *typed.Machine) (Rollback, error) {
	releases, err := readReleases(file)
	if err = cmp.Or(machine.Program().Err, err); err != nil {
		return Rollback{}, err
	}
	types := machine.DescribeAll(version)
	current := release{Number: 1, Rollback: Rollback{Possible: true}, Description: types.JSON}
	// If the file already ends with the program's types, they are checked against the releases before that one.
	recorded := len(releases) > 0 && releases[len(releases)-1].types.ID == types.ID
	if recorded {
		releases = releases[:len(releases)-1]
	}
	if problems := upgradeProblems(types, releases); len(problems) > 0 {
		return Rollback{}, fmt.Errorf("the program could not read the data of its earlier releases:\n\t%s\n"+
			"If no node or backup has the data of such a release, delete it from %s", strings.Join(problems, "\n\t"), file)
	}
	if n := len(releases); n > 0 {
		current.Number = releases[n-1].Number + 1
		current.Rollback = rollbackTo(releases[n-1].types, types)
	}
	if recorded {
		return current.Rollback, nil
	}
	return current.Rollback, writeReleases(file, append(releases, current))
}

// upgradeProblems returns the reasons why the current types could not read the data of the given releases. It names
// each problem once, with the latest release that has it.
func upgradeProblems(current *schema.Schema, releases []release) (problems []string) {
	seen := map[string]bool{}
	for _, r := range slices.Backward(releases) {
		findings := typed.CheckUpgrade(r.types, releases[len(releases)-1].types, current)
		if r.types.Version > current.Version {
			lowered := schema.Finding{Path: "Config.Version", Problem: fmt.Sprint("was ", r.types.Version), Remedy: "never lower it"}
			findings = append(findings, lowered)
		}
		for _, f := range findings {
			text := strings.TrimSuffix(f.Path+" "+f.Problem+"; "+f.Remedy, "; ")
			if !seen[text] {
				seen[text] = true
				problems = append(problems, fmt.Sprintf("release %d: %s", r.Number, text))
			}
		}
	}
	return truncateList(problems)
}

// rollbackTo determines whether a release with the earlier types could read what the current ones write. If it could
// not, Limits lists only the findings that prevent it.
func rollbackTo(earlier, current *schema.Schema) Rollback {
	findings := typed.CheckRollback(current, earlier)
	r := Rollback{Possible: !slices.ContainsFunc(findings, func(f schema.Finding) bool { return f.Always })}
	for _, f := range findings {
		if f.Always || r.Possible {
			r.Limits = append(r.Limits, f.Path+" "+f.Problem)
		}
	}
	r.Limits = truncateList(r.Limits)
	if r.Possible && current.Version > earlier.Version {
		r.Limits = append(r.Limits, "only until the last node is upgraded, because Config.Version is higher")
	}
	return r
}

// truncateList cuts a long list of problems short. Such lists arise because each kind of command that uses a type
// repeats the type's problems.
func truncateList(lines []string) []string {
	const maxLines = 50
	if len(lines) <= maxLines {
		return lines
	}
	return append(lines[:maxLines], fmt.Sprintf("and %d more", len(lines)-maxLines))
}

// readReleases reads the file of CheckTypes. A file that does not exist has no releases.
func readReleases(file string) (releases []release, err error) {
	data, err := textfile.Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &releases)
	}
	for i := 0; i < len(releases) && err == nil; i++ {
		releases[i].types, err = schema.Parse(releases[i].Description)
	}
	if err != nil {
		return nil, fmt.Errorf("read the types in %s: %w; restore that file from version control", file, err)
	}
	return releases, nil
}

// writeReleases replaces the file of CheckTypes, and creates its directory if necessary.
func writeReleases(file string, releases []release) error {
	data, _ := json.MarshalIndent(releases, "", "\t") // can't fail: its parts are valid
	if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, append(data, '\n'), 0o644)); err != nil {
		return fmt.Errorf("the types have changed, but cannot be recorded: %w; run this test where it may write, and commit the file", err)
	}
	return nil
}
