package nodeadmin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file presents the result of a verification, in which the members compare the checksums of their states.

// PrintVerification prints the members' checksums as a table, with tabs between the columns.
func PrintVerification(w io.Writer, v raftstore.Verification) {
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
			result = "skipped: " + m.Skipped
		case len(v.Members) > 1 && !slices.ContainsFunc(v.Members, isComparedPeer):
			result = "nothing to compare with"
		}
		fmt.Fprintf(w, "%s\t%d\t%.16s\t%s\n", m.ID, v.Index, cmp.Or(m.Checksum, "-"), result)
	}
}

// CheckVerification returns an error unless all members were compared and agree. differs is true for a mismatch, and
// false if members were only skipped. repair is the advice that the error gives for a mismatch.
func CheckVerification(v raftstore.Verification, repair string) (differs bool, err error) {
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
		return true, fmt.Errorf("the state differs on %s; %s", strings.Join(different, ", "), repair)
	case len(otherBuild) > 0:
		return true, fmt.Errorf("the state differs on %s, where another build has made it; repair nothing, "+
			"but finish the upgrade or roll it back", strings.Join(otherBuild, ", "))
	case len(skipped) > 0:
		return false, fmt.Errorf("%s could not be compared; try again when all nodes are healthy and run the same release",
			strings.Join(skipped, ", "))
	}
	return false, nil
}
