package typed

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

const dayMs = 24 * 60 * 60 * 1000

// keyed is a machine that keeps the result of one key.
type keyed struct {
	*Machine
	digests bool
}

func newKeyed() *keyed {
	return &keyed{newMachine(Config{Logger: slog.New(slog.DiscardHandler)}, func(*int, int) (int, error) { return 0, nil }), true}
}

// use returns what becomes of a command.
func (k *keyed) use(key string, command uint64) (outcome string) {
	entry := &logEntry{key: &Key{Text: key, CommandChecksum: command, KeyLimits: KeyLimits{RetentionMs: dayMs, MaxKeys: 1}}}
	entry.Digests = k.digests
	switch resp := k.withKey(entry, func() Response { outcome = "executed"; return Response{} }); {
	case resp.TooManyKeys:
		return "refused"
	case resp.KeyUnverified:
		return "unverified"
	case resp.LostReason != "":
		return "lost"
	}
	return outcome
}

func (k *keyed) restarted(t *testing.T) *keyed {
	next := newKeyed()
	assert.NoError(t, next.Restore(bytes.NewReader(assert.Must(k.Snapshot()))))
	assert.Equal(t, "the checksum after a restart", next.digestsChecksum(), k.digestsChecksum())
	return next
}

func TestAKeyIsRememberedForItsRetentionAndLittleLonger(t *testing.T) {
	k, random := newKeyed(), rand.New(rand.NewPCG(1, 2))
	usedAt := map[string]int64{}
	for step := range 60_000 {
		if step > 10_000 { // the first keys fill whole blocks
			k.TimeMs += random.Int64N(dayMs / 5000)
		}
		if step%13_000 == 0 {
			k = k.restarted(t)
		}
		key := fmt.Sprint(random.IntN(30_000))
		at, used := usedAt[key]
		got, age := k.use(key, 1), k.TimeMs-at
		if got == "executed" {
			usedAt[key] = k.TimeMs
		}
		if used && age <= dayMs && got == "executed" {
			t.Fatalf("step %d: a key was executed again after %d ms", step, age)
		}
		if (!used || age > dayMs+dayMs/blocksPerRetention) && got != "executed" {
			t.Fatalf("step %d: a new or expired key is %q, want it executed", step, got)
		}
	}
}

func TestADigestTellsCommandsApart(t *testing.T) {
	k := newKeyed()
	k.use("a", 1)
	k.use("b", 1)
	assert.Equal(t, "the same command", k.use("a", 1), "lost")
	assert.Equal(t, "another command", k.use("a", 2), "unverified")
}

func TestDigestsSurviveTheEndOfTheBlockNumbers(t *testing.T) {
	k := newKeyed()
	k.firstBlock = maxBlockNumber - 2
	for i := range 8 {
		k.TimeMs += dayMs / 100
		k.use(fmt.Sprint(i), 1)
	}
	for i := range 7 {
		assert.Equal(t, "a retry", k.use(fmt.Sprint(i), 1), "lost")
	}
}

func TestAnEntryWithoutTheFlagIsAppliedAsByTheLastRelease(t *testing.T) {
	k := newKeyed()
	k.use("a", 1)
	k.use("b", 1)
	k.digests = false
	assert.Equal(t, "a key with a digest", k.use("a", 1), "executed")
	assert.Equal(t, "a key beyond MaxKeys", k.use("b", 1), "executed")
	assert.NotContains(t, string(assert.Must(k.Snapshot())), "digests")
}

func TestAGeneratedKeyLeavesNoDigest(t *testing.T) {
	k := newKeyed()
	k.use(httpwire.GenerateKey(), 1)
	k.use("a", 1)
	assert.Equal(t, "the digests", k.digestCount, 0)
	assert.Equal(t, "the dropped keys", k.Stats.DroppedKeys.Load(), 0)
}

func TestAtTheBudgetOnlyCallersNewKeysAreRefused(t *testing.T) {
	testutil.Slow(t)
	k := newKeyed()
	used := usedKey{CommandChecksum: 1}
	for i := range 100*24*60*60 - 1 {
		used.Text, used.TimeMs = fmt.Sprint(i), int64(10*i)
		k.addDigest(&used, dayMs)
	}
	k.TimeMs = used.TimeMs
	assert.Equal(t, "the last but one key", k.use("a", 1), "executed")
	assert.Equal(t, "the last key", k.use("b", 1), "executed")
	if size := len(assert.Must(k.Snapshot())); size > 140e6 {
		t.Errorf("the snapshot has %d bytes, want at most 140 MB", size)
	}
	k = k.restarted(t)
	assert.Equal(t, "one more key", k.use("c", 1), "refused")
	assert.Equal(t, "a retry of the first", k.use("0", 1), "lost")
	assert.Equal(t, "a generated key", k.use(httpwire.GenerateKey(), 1), "executed")
	k.TimeMs += dayMs / 100
	assert.Equal(t, "the refused key, later", k.use("c", 1), "executed")
}
