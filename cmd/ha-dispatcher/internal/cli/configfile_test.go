package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func newCommand() *cobra.Command {
	c := &cobra.Command{Use: "serve"}
	c.Flags().String("name", "", "")
	c.Flags().String("data-dir", "", "")
	c.Flags().Int("port", 0, "")
	c.Flags().StringArray("conf", nil, "")
	return c
}

// apply parses a command line, and then applies a file named f.
func apply(t *testing.T, text string, args ...string) (*pflag.FlagSet, *ConfigFile, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("f", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := newCommand().Flags()
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	file, err := ApplyConfig("f", flags, newCommand(), func(*pflag.Flag, string) error { return nil })
	return flags, file, err
}

func TestTheCommandLineOverridesTheFile(t *testing.T) {
	flags, _, err := apply(t, "# comment\nname = \"Spark #1\"\nport = 1\nconf = a='file'\n", "--port=2", "--conf=a=flag")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"name": "Spark #1", "port": "2", "conf": "[a=file,a=flag]"} {
		if got := flags.Lookup(name).Value.String(); got != want {
			t.Errorf("--%s: got %q, want %q", name, got, want)
		}
	}
}

func TestAllMistakesAreReportedAndTheOtherLinesTakeEffect(t *testing.T) {
	flags, file, err := apply(t, "name = a\nname = b\nport = many\ndatadir = /d\nhunter2\n")
	want := strings.Join([]string{
		"f:2: name is already set in line 1",
		"f:3: port = many: must be an integer",
		`f:4: unknown key "datadir"; did you mean "data-dir"?`,
		"f:5: must be KEY = VALUE",
	}, "\n")
	if err == nil || err.Error() != want {
		t.Errorf("got\n%v\nwant\n%s", err, want)
	}
	if got := flags.Lookup("name").Value.String(); got != "a" {
		t.Errorf("--name: got %q, want the value of the first line", got)
	}
	for name, want := range map[string]bool{"name": false, "port": true, "data-dir": true, "conf": false} {
		if got := file.Rejected(name); got != want {
			t.Errorf("Rejected(%q): got %t, want %t", name, got, want)
		}
	}
}

func TestPositionFindsTheLineThatHasTakenEffect(t *testing.T) {
	_, file, err := apply(t, "port = 1\nname = a\ndata-dir = /data\nconf = a=1\nconf = a=2\nconf = b=1\n", "--name=b", "--conf=b=2")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ names, message, want string }{
		{"port data-dir", "they conflict", "f:1"},
		{"port data-dir", "open /data: it is full", "f:3"},
		{"a", "it is wrong", "f:5"},
		{"name", "the command line has set it", ""},
		{"b", "the command line has set it", ""},
	} {
		if got := file.Position(strings.Fields(c.names), c.message); got != c.want {
			t.Errorf("%s: %s: got %q, want %q", c.names, c.message, got, c.want)
		}
	}
}

// Otherwise, the report would leave out a mistake in the value on the command line.
func TestAFlagOfTheCommandLineIsNotRejectedWithItsLineInTheFile(t *testing.T) {
	_, file, err := apply(t, "port = many\n", "--port=70000")
	if err == nil {
		t.Error("got no error, want one for line 1")
	}
	if file.Rejected("port") {
		t.Error(`Rejected("port"): got true, want false`)
	}
}

func TestAPropertyMayHaveSpacesAroundItsEqualsSign(t *testing.T) {
	for line, want := range map[string]string{
		"conf = a = 8": "a=8", "conf=a\t=\t8": "a=8", "conf = a\u00a0= -Db = c": "a=-Db = c",
		"conf = a = ' 8 # b'": "a= 8 # b", `conf = "a= 8"`: "a= 8",
	} {
		flags, _, err := apply(t, line)
		if got, _ := flags.GetStringArray("conf"); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%q: got %q and %v, want %q", line, got, err, want)
		}
	}
}

func TestCommentsAndQuotesNeverBecomePartOfAValue(t *testing.T) {
	for _, value := range []string{
		"state # a", "state\t# a", "state\u00a0#a", "state# a", "# a", "state ; a", "state // a", `"state" # a`, "“state”",
		"#state", "; a", "// a", // a comment in place of the value
	} {
		for _, line := range []string{"data-dir = " + value, "conf = a = " + value} {
			if _, _, err := apply(t, line); err == nil {
				t.Errorf("%q: got no error, want one", line)
			}
		}
	}
	for _, value := range []string{"a#b", "a;b", "http://a", "'a # b'"} {
		if flags, _, err := apply(t, "name = "+value); err != nil || flags.Lookup("name").Value.String() != strings.Trim(value, "'") {
			t.Errorf("%q: got %v, want it unchanged", value, err)
		}
	}
}
