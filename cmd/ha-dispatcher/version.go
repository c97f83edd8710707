package main

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// declaredVersion is the only place that declares the version; the Makefile reads this line.
// Between releases it ends in "~dev", which Debian and RPM sort before the release itself.
const declaredVersion = "0.10.0"

// version is the version that the program reports. The Makefile sets it at link time. Otherwise, main derives it with
// versionOf.
var version = declaredVersion

// pseudoVersion matches the version that Go gives an untagged commit, and captures the short hash.
var pseudoVersion = regexp.MustCompile(`\d{14}-([0-9a-f]{7})[0-9a-f]{5}`)

// versionOf adds to the declared version what Go has recorded about the build, in the Makefile's format: the commit of
// a development version, and "+dirty" if there were uncommitted changes. Both 'go install …@COMMIT' and 'go build' in a
// Git checkout record this. info may be nil.
func versionOf(declared string, info *debug.BuildInfo) string {
	if info == nil {
		return declared
	}
	full := declared
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil && strings.HasSuffix(declared, "~dev") {
		full += "+" + m[1]
	}
	if strings.HasSuffix(info.Main.Version, "+dirty") {
		full += "+dirty"
	}
	return full
}

// newVersion returns the 'version' command. It also prints the command set and the snapshot format that this release
// supports.
func newVersion() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  ha-dispatcher version",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if asJSON {
				return cli.PrintJSON(os.Stdout, map[string]any{
					"version": version, "go": runtime.Version(), "commands": fsm.CommandVersion, "snapshot": fsm.SnapshotVersion,
				})
			}
			fmt.Printf("ha-dispatcher %s (%s; command set %d, snapshot format %d)\n",
				version, runtime.Version(), fsm.CommandVersion, fsm.SnapshotVersion)
			return nil
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON, for programs")
	return c
}
