package storetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// This file has Cluster.Same, which compares the nodes' states by their snapshots.

// Same waits until all running nodes have applied the same commands, and checks
// that their states are equal: their snapshots must match byte for byte, or for a
// raftstore.Replicated, the JSON of the program's value must.
// Stop proposing first, or the nodes may never be at the same command.
func (c *Cluster[T]) Same() {
	c.t.Helper()
	c.Try("equal states", func(ctx context.Context) error {
		running := c.Running()
		// Taking a snapshot consists mostly of waiting, so take those of all nodes at once.
		states := make([]bytes.Buffer, len(running))
		metas := make([]raftstore.ArchiveMeta, len(running))
		errs := make([]error, len(running))
		var wg sync.WaitGroup
		for i, n := range running {
			keyFile := n.Config().EncryptionKeyFile // calls Options.Tune, which need not be safe for concurrent use
			wg.Go(func() { metas[i], errs[i] = n.snapshot(ctx, keyFile, &states[i]) })
		}
		wg.Wait()
		for i, n := range running {
			switch at, meta, err := metas[0], metas[i], errs[i]; {
			case errors.Is(err, raftstore.ErrDataLoss):
				c.t.Fatal(n.ID+": ", err)
			case err != nil:
				return fmt.Errorf("%s: %w", n.ID, err)
			case n.Store().AppliedIndex() < meta.Index: // a node whose disk fails saves the leader's state
				return fmt.Errorf("%s has not applied index %d; heal its disk, or stop it", n.ID, meta.Index)
			case meta.Index != at.Index:
				return fmt.Errorf("%s is at index %d, %s at %d", running[0].ID, at.Index, n.ID, meta.Index)
			case bytes.Equal(states[0].Bytes(), states[i].Bytes()):
				continue
			}
			if same, detail := compareSnapshots(states[0].Bytes(), states[i].Bytes()); !same {
				c.t.Fatal(fmt.Sprintf("the states of %s and %s differ at index %d%s", running[0].ID, n.ID, metas[0].Index, detail))
			}
		}
		return nil
	})
}

// snapshot saves an archive of the node, and extracts the snapshot of its state machine into state.
func (n *Node[T]) snapshot(ctx context.Context, keyFile string, state *bytes.Buffer) (raftstore.ArchiveMeta, error) {
	var archive bytes.Buffer
	if err := n.Store().SaveSnapshot(ctx, &archive); err != nil {
		return raftstore.ArchiveMeta{}, err
	}
	return raftstore.ReadArchive(&archive, state, "", keyFile)
}

// compareSnapshots reports whether two snapshots hold the same state. For a Replicated, only the program's value and
// its backend's state count, since the rest has error texts and notes on the node's release. If they differ, detail is
// a suffix for the failure message, which names the field if possible.
func compareSnapshots(a, b []byte) (same bool, detail string) {
	a, backendA := extractValue(a)
	b, backendB := extractValue(b)
	if bytes.Equal(a, b) {
		return backendA == backendB, ": in the backend's state"
	}
	var x, y any
	if json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil {
		if d := fingerprint.Diff(fingerprint.OutlineOf(x), fingerprint.OutlineOf(y)); d != nil {
			detail = fmt.Sprintf(": state%s is %s on the first, but %s on the second", d.Path, d.A, d.B)
		}
	}
	return false, detail
}

// extractValue returns the program's value as normalized JSON, and its backend's state, if snapshot is that of a Replicated.
// It returns any other snapshot unchanged.
func extractValue(snapshot []byte) (value []byte, backend string) {
	if !bytes.HasPrefix(snapshot, []byte(`{"shape":`)) || !bytes.Contains(snapshot, []byte(`,"notes":{"shape":`)) {
		return snapshot, ""
	}
	var stored struct {
		Value    any
		Embedded string
	}
	decoder := json.NewDecoder(bytes.NewReader(snapshot))
	decoder.UseNumber()
	if decoder.Decode(&stored) != nil {
		return snapshot, ""
	}
	value, _ = json.Marshal(emptyAsNil(stored.Value)) // can't fail: it came from JSON
	return value, stored.Embedded
}

// emptyAsNil replaces the empty objects and arrays in a decoded JSON value with nil. That hides what Config.Setup may
// do on only some nodes: create maps and slices that were nil.
func emptyAsNil(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if len(v) == 0 {
			return nil
		}
		for key := range v {
			v[key] = emptyAsNil(v[key])
		}
	case []any:
		if len(v) == 0 {
			return nil
		}
		for i := range v {
			v[i] = emptyAsNil(v[i])
		}
	}
	return v
}
