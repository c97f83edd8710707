// Package dev implements the commands for development and packaging: dev, mesos, bench and man. The first three are
// thin layers over internal/devcluster, internal/localmesos and internal/loadgen.
package dev

import "github.com/spf13/cobra"

// Commands returns the tools for trying out, measuring and packaging the program.
func Commands() []*cobra.Command {
	return []*cobra.Command{newDev(), newMesos(), newBench(), newMan()}
}
