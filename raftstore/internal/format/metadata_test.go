package format

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

func TestMetadataDiffersInEachFieldThatTheLeaderSets(t *testing.T) {
	for _, m := range []Metadata{
		{Cluster: "c"}, {Version: 2}, {InitialVoters: 3}, {RecoveredAt: 4}, {DataFormat: DataFormat2}, {Nonvoters: []string{"n1"}},
	} {
		assert.Equal(t, fmt.Sprintf("whether %+v equals empty metadata", m), m.Equal(new(Metadata)), false)
	}
}

func TestUnknownFormatsAreRefused(t *testing.T) {
	_, err := DecodeMetadata([]byte(`{"cluster":"c","dataFormat":3}`))
	assert.ErrorIs(t, "metadata of a later data format", err, errs.ErrWrongVersion)
	_, err = ReadSnapshotHeader(bytes.NewReader(append(snapshotMagic[:], make([]byte, fixedHeaderLen)...)))
	assert.ErrorIs(t, "a snapshot of format 0", err, errs.ErrWrongVersion)
}

func TestASnapshotWithoutMetadataHasNoChecksum(t *testing.T) {
	var h SnapshotHeader
	assert.Equal(t, "the overhead", h.Overhead(), fixedHeaderLen)
}
