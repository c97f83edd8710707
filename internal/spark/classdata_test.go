package spark_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A stand-in for Spark writes the archives that Java would write.
const sparkClass = `#!/bin/sh
for option in $SPARK_EXECUTOR_OPTS; do
  case $option in -XX:ArchiveClassesAtExit=*) echo archive > "${option#*=}" ;; esac
done
`

const coreJar = "jars/spark-core_2.13-4.0.1.jar"

// installSpark returns the directory of a stand-in for Spark, with one more file if that has a name.
func installSpark(t *testing.T, file string) string {
	t.Helper()
	home := filepath.Join(t.TempDir(), "my spark's")
	for _, name := range []string{"bin/spark-class", coreJar, cmp.Or(file, "RELEASE")} {
		path := filepath.Join(home, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(sparkClass), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return home
}

// removeLater removes an archive, and all that belongs to it, after the test.
func removeLater(t *testing.T, path string) {
	t.Cleanup(func() {
		all, _ := filepath.Glob(strings.Split(strings.TrimSuffix(path, filepath.Ext(path)), "-new")[0] + "*")
		for _, file := range all {
			os.RemoveAll(file)
		}
	})
}

func TestAnArchiveIsWrittenOnceAndUsedWhileItMatches(t *testing.T) {
	home := installSpark(t, "")
	// start returns what the next executor is told, and the path in it.
	start := func() (option, path string) {
		t.Helper()
		cmd := exec.Command("sh", "-c", spark.ClassDataOfExecutor(home)+`echo $SPARK_EXECUTOR_OPTS`)
		cmd.Env = append(os.Environ(), "SPARK_EXECUTOR_OPTS=-Dmine")
		out, err := cmd.CombinedOutput()
		words := strings.Fields(string(out))
		if err != nil || len(words) == 0 || words[len(words)-1] != "-Dmine" {
			t.Fatalf("Java options = %q, %v; want them to end with -Dmine", out, err)
		}
		option, path, _ = strings.Cut(words[0], "=")
		if path != "" {
			removeLater(t, path)
		}
		return option, path
	}
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	option, path := start()
	if option != "-XX:ArchiveClassesAtExit" {
		t.Fatalf("the first executor: %s", option)
	}
	if option, _ := start(); option != "-Dmine" {
		t.Errorf("while another writes the archive: %s", option)
	}
	write(path, "\x00\x00\x00\x00 half of it")
	if option, _ := start(); option != "-Dmine" {
		t.Errorf("half an archive: %s", option)
	}
	write(path, "all of it")
	option, used := start()
	assert.Equal(t, "the option with an archive", option, "-XX:SharedArchiveFile")
	if prefix := strings.Split(path, "-new")[0] + "."; !strings.HasPrefix(used, prefix) {
		t.Errorf("the archive in use: got %s, want one that starts with %s", used, prefix)
	}
	if err := os.Truncate(used, 1); err != nil {
		t.Fatal(err)
	}
	if option, _ := start(); option != "-Dmine" {
		t.Errorf("with a part of an archive: %s", option)
	}
	write(filepath.Join(home, coreJar), "upgraded")
	option, other := start()
	assert.Equal(t, "the option after an upgrade", option, "-XX:ArchiveClassesAtExit")
	if other == path {
		t.Errorf("the archive after an upgrade: got %s again, want another one", other)
	}
}

func TestWithoutSparkNothingChanges(t *testing.T) {
	out, err := exec.Command("sh", "-c",
		"SPARK_HOME=/nonexistent\n"+spark.ClassDataOfDriver()+`echo "$SPARK_SUBMIT_OPTS$SPARK_LAUNCHER_OPTS"`).CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "" {
		t.Errorf("Java options without Spark = %q, %v; want none", out, err)
	}
}

func TestOnlyOptionsForJavaChange(t *testing.T) {
	options := []string{"SPARK_EXECUTOR_OPTS", "SPARK_LAUNCHER_OPTS"}
	for name, c := range map[string]struct {
		file, variable string
		changed        []string
	}{
		"no conf directory":          {changed: options},
		"variables with short names": {variable: "name=mine", changed: options},
		"a class path":               {variable: "SPARK_DIST_CLASSPATH=/opt/hadoop/*", changed: options},
		"templates":                  {file: "conf/spark-env.sh.template"},
		"a hidden file":              {file: "conf/.hiverc"},
		"a configuration":            {file: "conf/hive-site.xml"},
		"an archive of the user":     {variable: "JAVA_TOOL_OPTIONS=-XX:SharedArchiveFile=mine.jsa"},
	} {
		t.Run(name, func(t *testing.T) {
			home := installSpark(t, c.file)
			environment := func(prepare string) []string {
				cmd := exec.Command("sh", "-c", prepare+"env")
				cmd.Env = append(strings.Fields(c.variable), "PATH="+os.Getenv("PATH"))
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("print the environment: %v\n%s", err, out)
				}
				return strings.Split(string(out), "\n")
			}
			var changed []string
			before := environment("")
			for _, line := range environment(spark.ClassDataOfExecutor(home)) {
				if variable, value, _ := strings.Cut(line, "="); !slices.Contains(before, line) {
					changed = append(changed, variable)
					if _, path, ok := strings.Cut(value, "AtExit="); ok {
						removeLater(t, strings.TrimSpace(path))
					}
				}
			}
			if slices.Sort(changed); !slices.Equal(changed, c.changed) {
				t.Errorf("changed: %v, want %v", changed, c.changed)
			}
		})
	}
}
