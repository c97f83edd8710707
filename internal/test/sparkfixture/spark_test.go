package sparkfixture_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRealSparkPiRunsAndKeepsAJournal(t *testing.T) {
	spark := sparkfixture.Require(t)
	journal, marker := filepath.Join(t.TempDir(), "journal"), filepath.Join(t.TempDir(), "marker")
	submit := func() (string, error) {
		return spark.Submit(t.Context(), "--master", "local[2]", "--conf", "spark.ui.enabled=false",
			"--class", sparkfixture.MainClass, spark.AppJar(), "4", "0.1", journal, marker)
	}
	output, err := submit()
	if err == nil {
		t.Fatalf("the first attempt: got no error, want one\n%s", output)
	}
	assert.Contains(t, output, "failing on purpose")
	output, err = submit()
	if err != nil {
		t.Fatalf("the second attempt: got the error %v, want none\n%s", err, output)
	}
	assert.Contains(t, output, "Pi is roughly 3.14")
	lines, err := os.ReadFile(journal)
	if err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`^start (\d+) \d+\nfail (\d+) \d+\nstart (\d+) \d+\nend (\d+) \d+\n$`)
	pids := want.FindStringSubmatch(string(lines))
	if pids == nil {
		t.Fatalf("the journal: got %q, want the lines start, fail, start and end", lines)
	}
	assert.Equal(t, "the process that started first, compared with the one that failed", pids[1], pids[2])
	assert.Equal(t, "the process that started second, compared with the one that ended", pids[3], pids[4])
	if pids[1] == pids[3] {
		t.Errorf("the process of the second attempt: got %s again, want a new one", pids[3])
	}
}

func ExampleFind() {
	ctx := context.Background()
	spark, err := sparkfixture.Find(ctx, sparkfixture.Version3)
	if err != nil {
		log.Fatal(err) // sparkfixture.ErrUnavailable: the text says how to get it
	}
	output, err := spark.Submit(ctx, "--master", "local[2]",
		"--class", sparkfixture.MainClass, spark.AppJar(), "10")
	fmt.Println(output, err)
}

func TestFindNamesWhatIsMissing(t *testing.T) {
	t.Setenv("HA_DISPATCHER_CACHE", t.TempDir())
	t.Setenv("JAVA_HOME", "/no/such/jdk")
	_, err := sparkfixture.Find(t.Context(), sparkfixture.Version3)
	assert.ErrorIs(t, "without a JDK", err, sparkfixture.ErrUnavailable)
	assert.ErrorContains(t, err, "install a JDK 17")
	if _, err := sparkfixture.Find(t.Context(), "2.0"); err == nil || errors.Is(err, sparkfixture.ErrUnavailable) {
		t.Errorf("for an unknown version: got the error %v, want one other than ErrUnavailable", err)
	}
}
