package storetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// inn is the state of a program whose price has the type P, which changes between releases.
type inn[P ~int] struct {
	Last               price[P]
	Confirmed, Expired int
	Mail               outbox.Outbox[string]
	Timers             raftstore.Timers[raftstore.Command]
}

type (
	dollars      int
	cents        int
	price[P any] struct{ Amount P }
)

type stay[P any] struct {
	raftstore.Timed
	Price price[P]
}

// innRules are the details in which the releases of inn differ. The zero value has those of the first.
type innRules struct {
	refuseFree, silentIfFree bool
	surcharge                int
	confirmations, expiries  int // are added to 1
	greeting                 string
}

// innSimulation returns a release with the rules old, which changes to each of the later ones at the next version.
func innSimulation[P ~int](version uint32, old innRules, later ...innRules) Simulation[inn[P], raftstore.Command, any] {
	var kinds raftstore.Kinds[inn[P]]
	expire := raftstore.Register(&kinds, "expire", func(s *inn[P], _ int) (int, error) {
		s.Expired += 1 + old.expiries
		return 0, nil
	})
	bookBy := func(rules innRules) func(*inn[P], stay[P]) (int, error) {
		return func(s *inn[P], args stay[P]) (int, error) {
			free := args.Price.Amount == 0
			if free && rules.refuseFree {
				return 0, errors.New("nothing is free")
			}
			s.Last.Amount = args.Price.Amount + P(rules.surcharge)
			s.Timers.Set(args.Now.String(), args.Now.Add(30*24*time.Hour), expire.Command(0))
			if !free || !rules.silentIfFree {
				s.Mail.Add("guest", rules.greeting+"welcome")
			}
			return 0, nil
		}
	}
	book := raftstore.Register(&kinds, "book", bookBy(old))
	for i, rules := range later {
		book.Since(uint32(3+i), bookBy(rules))
	}
	mail := outbox.RegisterWithResult(&kinds, "mail", func(s *inn[P]) *outbox.Outbox[string] { return &s.Mail },
		func(s *inn[P], _ outbox.Delivered[string, bool]) int {
			s.Confirmed += 1 + old.confirmations
			return 0
		})
	return Simulation[inn[P], raftstore.Command, any]{
		Config: raftstore.Config{Version: version}, Apply: kinds.Apply, Invariant: func(*inn[P]) error { return nil },
		Generate: func(r *rand.Rand, _ *inn[P]) raftstore.Command {
			return book.Command(stay[P]{Price: price[P]{P(r.IntN(4))}})
		},
		Worker: func(ctx context.Context, node *raftstore.Node[inn[P]]) error {
			return mail.Run(ctx, node, func(context.Context, outbox.Message[string]) (bool, error) { return true, nil }, outbox.Options{})
		},
	}
}

func TestCheckLogicNamesTheFirstCommandThatIsHandledDifferently(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	CheckLogic(t, dir, innSimulation[dollars](2, innRules{}))
	files := assert.Must(filepath.Glob(filepath.Join(dir, "version-2-*.json.gz")))
	assert.Equal(t, "the number of files", len(files), 1)

	for _, tc := range []struct {
		rules innRules
		want  []string
	}{
		{innRules{refuseFree: true}, []string{`{"Amount":0}`, `a command of the kind "book" succeeded, but is now refused`}},
		{innRules{silentIfFree: true}, []string{`{"Amount":0}`, `adds to the outbox "mail" was 1, but is now 0`}},
		{innRules{surcharge: 100}, []string{"at command 1,", "state.Last.Amount was "}},
		{innRules{confirmations: 1}, []string{"at command 2,", "state.Confirmed was 1, but is now 2"}},
		{innRules{expiries: 1}, []string{`a timer's command of the kind "expire"`, "state.Expired was"}},
	} {
		err := replayerOf(innSimulation[dollars](2, tc.rules)).checkAll(dir)
		assert.Contains(t, fmt.Sprint(err), append(tc.want, "Since(3, ...)", "never deployed, delete "+files[0])...)
	}
	assert.ErrorContains(t, replayerOf(innSimulation[dollars](1, innRules{})).checkAll(dir), "never lower it")

	assert.NoError(t, os.WriteFile(files[0], []byte("<<<<<<< HEAD"), 0o600))
	assert.ErrorContains(t, replayerOf(innSimulation[dollars](2, innRules{})).checkAll(dir), "restore that file from version control")
}

// The file was written by release 0.8.0 of this package, for the first release of inn.
func TestCheckLogicAcceptsRightChanges(t *testing.T) {
	testutil.Slow(t)
	const dir = "testdata/logs"
	assert.Equal(t, "the number of files", len(assert.Must(os.ReadDir(dir))), 1)
	changed := innRules{refuseFree: true, surcharge: 100}
	converted := innSimulation[cents](3, innRules{})
	converted.Config.Conversions = []raftstore.Conversion{
		raftstore.Convert(func(old price[dollars]) price[cents] { return price[cents]{cents(100 * old.Amount)} }),
	}
	deleted := innSimulation[dollars](4, changed)
	assert.ErrorContains(t, replayerOf(deleted).checkAll(dir), "set Config.ReplaysFrom as it says")
	deleted.Config.ReplaysFrom = 3
	assert.ErrorContains(t, replayerOf(deleted).checkAll(dir), "must first be upgraded to a release that still has their functions")
	for name, release := range map[string]replayer{
		"a reworded mail": replayerOf(innSimulation[dollars](2, innRules{greeting: "Dear guest, "})),
		"Since":           replayerOf(innSimulation[dollars](3, innRules{}, changed)),
		"a conversion":    replayerOf(converted),
	} {
		if err := release.checkAll(dir); err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
	}
}

func TestOldFunctionsCanGoAfterAReleaseThatHasBoth(t *testing.T) {
	testutil.Slow(t)
	dir, changed := t.TempDir(), innRules{surcharge: 100}
	assert.NoError(t, os.CopyFS(dir, os.DirFS("testdata/logs")))
	CheckLogic(t, dir, innSimulation[dollars](3, innRules{}, changed))
	deleted := innSimulation[dollars](3, changed)
	deleted.Config.ReplaysFrom = 3
	assert.NoError(t, replayerOf(deleted).checkAll(dir))
}

// catalog is a large state, with a type that has its own text methods.
type catalog struct {
	Items []string
	Level slog.Level
}

func TestALargeStateIsComparedLessOften(t *testing.T) {
	release := func(step slog.Level) Simulation[catalog, int, int] {
		return Simulation[catalog, int, int]{
			Config: raftstore.Config{Setup: raftstore.SetupWith(func(c *catalog) {
				for i := len(c.Items); i < 5000; i++ {
					c.Items = append(c.Items, fmt.Sprint("item ", i*7919))
				}
			})},
			Apply: func(c *catalog, _ int) (int, error) {
				c.Level++
				if c.Level > 5 {
					c.Level += step
				}
				return 0, nil
			},
			Generate: func(*rand.Rand, *catalog) int { return 1 }, Invariant: func(*catalog) error { return nil },
		}
	}
	dir := t.TempDir()
	CheckLogic(t, dir, release(0))
	info := assert.Must(assert.Must(os.ReadDir(dir))[0].Info())
	if info.Size() > 500<<10 {
		t.Errorf("the file has %d bytes, want at most 500 KiB", info.Size())
	}
	report := fmt.Sprint(replayerOf(release(1)).checkAll(dir))
	assert.Contains(t, report, "state.Level was", "last compared after command 1", "with a new field")
}

func TestTheAdviceForAReorderedEnumKeepsTheData(t *testing.T) {
	type status int
	release := func(done status) Simulation[status, int, int] {
		return Simulation[status, int, int]{
			Apply:    func(s *status, _ int) (int, error) { *s = done; return 0, nil },
			Generate: func(*rand.Rand, *status) int { return 1 }, Invariant: func(*status) error { return nil },
		}
	}
	dir := t.TempDir()
	CheckLogic(t, dir, release(2))
	report := fmt.Sprint(replayerOf(release(3)).checkAll(dir))
	assert.Contains(t, report, "is now 3\nIf you have reordered", "add a conversion", "Only if all stored values keep their meaning")
}
