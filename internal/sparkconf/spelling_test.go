package sparkconf

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestMisspeltPropertiesOfSparkAreFound(t *testing.T) {
	if !slices.IsSorted(sparkNames) {
		t.Fatal("sparkkeys.txt is not in order")
	}
	for name, want := range map[string]string{
		"spark.executor.memroy": "spark.executor.memory", "spark.excutor.memory": "spark.executor.memory",
		"spark.Executor.Cores": "spark.executor.cores", "spark.sql.shuffle.partition": "spark.sql.shuffle.partitions",
		"spark.dynamicallocation.enabled": "spark.dynamicAllocation.enabled", "spark.jar": "spark.jars", "spark.file": "spark.files",
		"sparkexecutor.memory": "spark.executor.memory",
		// known, or a name of the application
		"spark.executor.memory": "", "spark.jars": "", "spark.jobs": "", "spark.myapp.date": "", "spark.sql.catalog.lake": "",
		"spark.hadoop.fs.s3a.endpoint": "", "spark.driver.host": "", "spark.user": "",
	} {
		got := ""
		for _, m := range Misspellings(View(map[string]string{name: ""})) {
			got = m.Meant
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestSpellChecksHaveABudget(t *testing.T) {
	conf := map[string]string{"spark.executor.memroy": ""}
	for i := range 6000 {
		conf[fmt.Sprint("spark.application.parameter", i)] = ""
	}
	nearestNames.Clear()
	nearestCount.Store(0)
	if got := Misspellings(View(conf)); !slices.Equal(got, []Misspelling{{"spark.executor.memroy", "spark.executor.memory"}}) {
		t.Errorf("Misspellings = %v, want only spark.executor.memroy for spark.executor.memory", got)
	}
	if n := nearestCount.Load(); n != maxSpellChecks {
		t.Errorf("%d names were compared with Spark's", n)
	}
}

func TestEditsAgreesWithTheFullTable(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func() string {
		b := make([]byte, random.IntN(7))
		for i := range b {
			b[i] = "abc"[random.IntN(3)]
		}
		return string(b)
	}
	for range 30000 {
		a, b, limit := word(), word(), random.IntN(5)
		var table [7][7]int
		for i := range len(a) + 1 {
			for j := range len(b) + 1 {
				if table[i][j] = i + j; i == 0 || j == 0 {
					continue
				}
				table[i][j] = 1 + min(table[i-1][j], table[i][j-1], table[i-1][j-1])
				if a[i-1] == b[j-1] {
					table[i][j] = min(table[i][j], table[i-1][j-1])
				}
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					table[i][j] = min(table[i][j], table[i-2][j-2]+1)
				}
			}
		}
		if got, want := editDistance(a, b, limit), min(table[len(a)][len(b)], limit); got != want {
			t.Fatalf("%q, %q, at most %d: got %d, want %d", a, b, limit, got, want)
		}
	}
}

func BenchmarkNearestOfSpark(b *testing.B) {
	for b.Loop() {
		nearestOfSpark("spark.myapplication.parameter")
	}
}
