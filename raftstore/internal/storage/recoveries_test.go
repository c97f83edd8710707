package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAStopHoldsUntilTheLogGrows(t *testing.T) {
	info := NodeInfo{Cluster: "c"}
	info.SetRecoveries([]Recovery{{OldCluster: "c", StoppedAt: 7}})
	before, after := info.isStoppedByRecovery(7), info.isStoppedByRecovery(8)
	assert.Equal(t, "whether the stop holds at its index", before, true)
	assert.Equal(t, "whether the stop holds after another entry", after, false)
}

func TestOnlyAValidRecoveryOfItsOwnClusterHasStoppedANode(t *testing.T) {
	for name, r := range map[string]Recovery{
		"void":               {OldCluster: "c", StoppedAt: 7, Void: true},
		"of another cluster": {OldCluster: "other", StoppedAt: 7},
		"not acted on":       {OldCluster: "c"},
	} {
		info := NodeInfo{Cluster: "c"}
		info.SetRecoveries([]Recovery{r})
		assert.Equal(t, "stopped by a recovery that is "+name, info.isStoppedByRecovery(0), false)
	}
}

func TestRevivingAClusterKeepsTheRecoveryThatItCameFrom(t *testing.T) {
	path := t.TempDir()
	d := assert.Must(OpenDir(path, "n1", &Keyring{}))
	assert.NoError(t, d.Update(func(info *NodeInfo) {
		info.Cluster = "c"
		info.SetRecoveries([]Recovery{{OldCluster: "predecessor"}, {OldCluster: "c"}})
	}))
	d.Close()
	assert.Equal(t, "whether a recovery was voided", assert.Must(VoidRecoveries(path)), true)
	d = assert.Must(OpenDir(path, "n1", &Keyring{}))
	defer d.Close()
	list := d.Info().Recoveries()
	assert.Equal(t, "whether the predecessor's recovery is void", list[0].Void, false)
	assert.Equal(t, "whether its own is void", list[1].Void, true)
}

func TestOnlyAMemberStartsWithoutWritingItsServiceHistory(t *testing.T) {
	d := assert.Must(OpenDir(t.TempDir(), "n1", &Keyring{}))
	defer d.Close()
	assert.NoError(t, os.Mkdir(filepath.Join(d.Path, serviceHistoryFile), 0o700))
	_, err := d.openServiceHistory(0)
	assert.ErrorContains(t, err, serviceHistoryFile)
	assert.NoError(t, d.Update((*NodeInfo).BecomeMember))
	history, err := d.openServiceHistory(0)
	assert.NoError(t, err)
	history.close()
}

// Another process may own the directory by then.
func TestAClosedServiceHistoryIsNotWritten(t *testing.T) {
	d := assert.Must(OpenDir(t.TempDir(), "n1", &Keyring{}))
	defer d.Close()
	d.presence = new(presenceChecker)
	history, err := d.openServiceHistory(0)
	assert.NoError(t, err)
	history.close()
	for range 2 { // a failed write is followed by one to a reopened file
		history.Save(servedUntilNow())
	}
	record, _ := readRecord[serviceRecord](history.file.path)
	assert.Equal(t, "the end of the first period", record[0].Until, 0)
}
