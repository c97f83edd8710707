package rest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// rotations returns the single steps in which Mesos and logrotate write some output, and that output.
func rotations(rng *rand.Rand, files map[string]string, keep int) (steps []func(), output string) {
	name := func(n int) string { return strings.TrimSuffix(fmt.Sprint("stdout.", n), ".0") }
	files["stdout"], files["stdout.logrotate.conf"] = "", fmt.Sprintf("\"stdout\" {\nrotate %d\n}", keep)
	for i := range 24 {
		if i > 0 && i%4 == 0 {
			steps = append(steps, func() { files["stdout.logrotate.state"] = "" })
			for n := min(keep, i/4-1); n >= 0; n-- {
				steps = append(steps, func() { files[name(n+1)] = files[name(n)]; delete(files, name(n)) })
			}
			steps = append(steps, func() { delete(files, name(keep+1)); files["stdout"] = "" })
		}
		text := strings.Repeat(fmt.Sprintln("line", i), 1+rng.IntN(400))
		output += text
		steps = append(steps, func() { files["stdout"] += text })
	}
	return steps, output
}

func TestOutputIsCompleteOrHasAGapWheneverItIsRotated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			rng, files, keep := rand.New(rand.NewPCG(seed, 0)), map[string]string{}, []int{0, 1, 2, 9}[seed%4]
			steps, want := rotations(rng, files, keep)
			advance := func(most int) {
				for n := rng.IntN(most + 1); n > 0 && len(steps) > 0; n-- {
					steps[0]()
					steps = steps[1:]
				}
			}
			read := func(_ context.Context, f mesosapi.TaskFile, offset int64) ([]byte, int64, error) {
				advance(2)
				text, found := files[f.Name]
				if !found {
					return nil, 0, mesosapi.ErrNotFound
				}
				return []byte(text[min(offset, int64(len(text))):]), int64(len(text)), nil
			}
			got := ""
			gap := false
			position := logPosition{}.String()
			for {
				advance(int(seed % 25))
				ended := len(steps) == 0
				at, _ := parseLogPosition(position) // each chunk comes from another node
				r := logReader{Read: read, File: mesosapi.TaskFile{Name: "stdout"}, At: at}
				c, err := r.Next(t.Context())
				if err != nil && ended {
					t.Fatalf("seed %d: %v", seed, err)
				}
				got, gap, position = got+string(c.Data), gap || c.Gap != "", r.At.String()
				if ended && len(c.Data) == 0 {
					break
				}
			}
			if got != want && (!gap || keep == 9) || !strings.HasSuffix(got, files["stdout"]) {
				t.Errorf("seed %d, keeping %d files: got %d bytes (gap: %v), want %d", seed, keep, len(got), gap, len(want))
			}
		}
	})
}

func TestATailIsCompleteIfOlderFilesAreRenamedMeanwhile(t *testing.T) {
	files := map[string]string{"stdout.2": "one\n", "stdout.1": "two\n", "stdout": "three\n"}
	r := logReader{File: mesosapi.TaskFile{Name: "stdout"}, Read: func(
		_ context.Context, f mesosapi.TaskFile, offset int64,
	) ([]byte, int64, error) {
		text, found := files[f.Name]
		if !found {
			return nil, 0, mesosapi.ErrNotFound
		}
		return []byte(text[min(offset, int64(len(text))):]), int64(len(text)), nil
	}}
	if err := r.MoveTo(t.Context(), func(j *joinedLog) (int64, error) {
		files = map[string]string{"stdout.3": "one\n", "stdout.2": "two\n", "stdout": "three\n"}
		return j.Size - int64(len("two\nthree\n")), nil
	}); err != nil {
		t.Fatal(err)
	}
	files["stdout.1"], files["stdout"] = files["stdout"], ""
	if c, err := r.Next(t.Context()); err != nil || string(c.Data) != "two\n" {
		t.Errorf("got %q, %v, want the line two", c.Data, err)
	}
}

// readerOf returns a reader of stdout among files. It calls before ahead of each read, which fails with its error.
func readerOf(files map[string]string, before func() error) *logReader {
	return &logReader{File: mesosapi.TaskFile{Name: "stdout"},
		Read: func(_ context.Context, f mesosapi.TaskFile, offset int64) ([]byte, int64, error) {
			if err := before(); err != nil {
				return nil, 0, err
			}
			text, found := files[f.Name]
			if !found {
				return nil, 0, mesosapi.ErrNotFound
			}
			return []byte(text[min(offset, int64(len(text))):]), int64(len(text)), nil
		}}
}

func nothing() error { return nil }

// readAll returns the rest of the output, with "[gap]" for each gap.
func readAll(ctx context.Context, r *logReader) (text string, err error) {
	for range 10 {
		c, err := r.Next(ctx)
		if c.Gap != "" {
			text += "[gap]"
		}
		text += string(c.Data)
		if err != nil || len(c.Data) == 0 {
			return text, err
		}
	}
	return text, errors.New("the output does not end")
}

func TestOnlyCanonicalPositionsInRangeAreAccepted(t *testing.T) {
	for text, want := range map[string]bool{
		"0-0-0": true, "1000-5-ab": true, "1001-5-ab": false, "-1-5-ab": false, "1-5-ab.": false, "01-5-ab": false, "1-5": false,
	} {
		_, ok := parseLogPosition(text)
		assert.Equal(t, text+" is accepted", ok, want)
	}
}

func TestTheStartIsCompleteOnlyIfLogrotateRemovesNothing(t *testing.T) {
	for conf, want := range map[string]string{
		"rotate 2": "ab", "rotate 1": "[gap]ab", "": "[gap]ab", "rotate 2\ncompress": "[gap]ab", "rotate 2\n maxage 1": "[gap]ab",
	} {
		got, err := readAll(t.Context(), readerOf(map[string]string{"stdout.1": "a", "stdout": "b", "stdout.logrotate.conf": conf}, nothing))
		assert.NoError(t, err)
		assert.Equal(t, "the output with "+conf, got, want)
	}
}

func TestAMissingStartIsReportedOnce(t *testing.T) {
	r := readerOf(map[string]string{"stdout": "", "stdout.1.gz": ""}, nothing)
	for _, want := range []string{"[gap]", "", ""} {
		got, err := readAll(t.Context(), r)
		assert.NoError(t, err)
		assert.Equal(t, "the output", got, want)
	}
}

func TestARotatedFileThatStaysMissingIsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := map[string]string{"stdout.2": "a", "stdout": "c", "stdout.logrotate.conf": "rotate 9"}
		got, err := readAll(t.Context(), readerOf(files, nothing))
		assert.NoError(t, err)
		assert.Equal(t, "the output", got, "a[gap]c")
	})
}

func TestNoFailedReadIsTakenForAMissingFile(t *testing.T) {
	files := map[string]string{"stdout.2": "a", "stdout.1": "b", "stdout": "c", "stdout.logrotate.conf": "rotate 9"}
	away := errors.New("the agent does not respond")
	for _, start := range []int64{0, 1} {
		for failing := 1; ; failing++ {
			reads := 0
			r := readerOf(files, func() error {
				reads++
				if reads == failing {
					return away
				}
				return nil
			})
			err := r.MoveTo(t.Context(), func(*joinedLog) (int64, error) { return start, nil })
			if err == nil {
				_, err = readAll(t.Context(), r)
			}
			if reads < failing {
				assert.NoError(t, err)
				break
			}
			assert.ErrorIs(t, fmt.Sprint("the result if read ", failing, " fails"), err, away)
		}
	}
}

func TestATailStartsOverIfTheCurrentFileIsRotatedMeanwhile(t *testing.T) {
	for _, next := range []string{"", "3\n4\n", "3\n4\n5\n"} {
		files := map[string]string{"stdout": "1\n2\n"}
		r := readerOf(files, nothing)
		assert.NoError(t, r.MoveTo(t.Context(), func(j *joinedLog) (int64, error) {
			files["stdout.1"], files["stdout"] = "1\n2\n", next
			return j.Size - 2, nil
		}))
		got, err := readAll(t.Context(), r)
		assert.NoError(t, err)
		assert.Equal(t, "the last line", got, ("2\n" + next)[len(next):])
	}
}
