package httpapi

import (
	"fmt"
	"strconv"
	"strings"
)

// position is the form of cursors and of the marks of keys: a cluster's id and two numbers.
type position struct {
	cluster      string
	major, minor uint64
}

func (p position) String() string { return fmt.Sprintf("%s.%d.%d", p.cluster, p.major, p.minor) }

func parsePosition(text string) (p position, ok bool) {
	parts := strings.SplitN(text, ".", 3)
	if len(parts) != 3 {
		return p, false
	}
	major, majorErr := strconv.ParseUint(parts[1], 10, 64)
	minor, minorErr := strconv.ParseUint(parts[2], 10, 64)
	return position{parts[0], major, minor}, majorErr == nil && minorErr == nil
}

// cursor follows all events up to a log index, and the first few of the entry with the next index.
type cursor struct{ after, events uint64 }

func (h *handler) formatCursor(c cursor) string {
	return position{h.node.Cluster(), c.after, c.events}.String()
}

// lineage stands for the cluster in a mark. Two recoveries from the same copies have the same id, but different offsets.
func (h *handler) lineage() string {
	return h.node.Cluster() + "-" + strconv.FormatUint(h.node.IndexOffset(), 36)
}
