package nodeadmin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file presents the result of a verification, in which the members compare the checksums of their states.

// printVerification prints the response to Verify, and returns an error unless all members were compared and agree.
func printVerification(c Command, response []byte) error {
	v, err := c.ReadVerification(response)
	if err != nil {
		return fmt.Errorf("the response cannot be read: %w", err)
	}
	if c.JSON {
		return cmp.Or(console.PrintJSON(c.Out, json.RawMessage(response)), checkVerification(v, c.RepairAdvice))
	}
	err = printChecksums(c.Out, v)
	if len(v.SkippedFields) > 0 {
		fmt.Fprintf(c.Messages, "These fields were not compared, because the program doesn't set Config.VerifyMarshaled: %s\n",
			console.Plain(strings.Join(v.SkippedFields, ", ")))
	}
	return cmp.Or(err, checkVerification(v, c.RepairAdvice))
}

// printChecksums prints a table with a row for each member.
func printChecksums(out io.Writer, v raftstore.Verification) error {
	w := console.NewTable(out)
	fmt.Fprintln(w, "ID\tINDEX\tCHECKSUM\tRESULT")
	for _, m := range v.Members {
		isComparedPeer := func(o raftstore.MemberChecksum) bool { return o.ID != m.ID && o.Checksum != "" }
		result := "ok"
		switch {
		case m.OtherBuild:
			result = "differs from the build in force"
		case m.Differs:
			result = "differs"
		case m.Skipped != "":
			result = "skipped: " + console.Plain(m.Skipped)
		case len(v.Members) > 1 && !slices.ContainsFunc(v.Members, isComparedPeer):
			result = "nothing to compare with"
		}
		fmt.Fprintf(w, "%s\t%d\t%.16s\t%s\n", m.ID, v.Index, cmp.Or(m.Checksum, "-"), result)
	}
	return w.Flush()
}

// checkVerification returns an error unless all members were compared and agree. It has console.ExitUnavailable if members were
// only skipped. repair is the advice that the error gives for a mismatch.
func checkVerification(v raftstore.Verification, repair string) error {
	var different, otherBuild, skipped []string
	for _, m := range v.Members {
		switch {
		case m.OtherBuild:
			otherBuild = append(otherBuild, m.ID)
		case m.Differs:
			different = append(different, m.ID)
		case m.Skipped != "":
			skipped = append(skipped, m.ID)
		}
	}
	switch {
	case len(different) > 0:
		return fmt.Errorf("the state differs on %s; %s", strings.Join(different, ", "), repair)
	case len(otherBuild) > 0:
		return fmt.Errorf("the state differs on %s, where another build has made it; repair nothing, "+
			"but finish the upgrade or roll it back", strings.Join(otherBuild, ", "))
	case len(skipped) > 0:
		err := fmt.Errorf("%s could not be compared; try again when all nodes are healthy and run the same release",
			strings.Join(skipped, ", "))
		return console.WithExitCode(console.ExitUnavailable, err)
	}
	return nil
}
