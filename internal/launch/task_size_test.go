package launch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
)

func TestSubmissionsAreMeasuredAsMesosEncodesThem(t *testing.T) {
	x := func(n int) string { return strings.Repeat("x", n) }
	docker := func(p props) props {
		p["spark.mesos.executor.docker.image"], p["spark.mesos.containerizer"] = "i", "docker"
		return p
	}
	var files []string
	many := props{}
	for i := range 2000 {
		files = append(files, fmt.Sprintf("/%d", i))
		many[string(rune(0x100+i))] = ""
	}
	for rule, tc := range map[string]struct {
		args   []string
		env, p props
		want   []string // in the refusal
	}{
		"long argument":           {args: []string{x(120_000)}},
		"slashes and accents":     {args: []string{strings.Repeat("/é", 40_000)}},
		"JSON":                    {args: []string{"a", strings.Repeat(`{"a":"b"},`, 6000)}, want: []string{"submission: ", "at most 126975", "the command line takes", "argument 2, with 60000 bytes", "spark.mesos.uris"}},
		"control characters":      {p: props{"spark.x": strings.Repeat("\x01", 22_000)}, want: []string{"spark.x, with 22000 bytes"}},
		"hidden property":         {p: props{"spark.my.password": x(70_000)}, want: []string{"spark.my.password, with 70000 bytes"}},
		"empty arguments":         {args: make([]string, 30_000), want: []string{"the command line takes"}},
		"variable":                {env: props{"BIG": x(60_000)}},
		"variable, twice":         {env: props{"BIG": x(70_000)}, want: []string{"environmentVariables: ", "the variable BIG takes 140082"}},
		"many variables":          {env: many, want: []string{"the environment takes"}},
		"sum":                     {args: []string{x(70_000)}, env: props{"BIG": x(30_000)}, want: []string{"argument 1"}},
		"many files":              {p: props{"spark.mesos.uris": strings.Join(files, ",")}, want: []string{"files to fetch", "archive"}},
		"Docker passes each":      {args: []string{x(120_000)}, env: props{"A": x(120_000), "B": x(120_000)}, p: docker(props{})},
		"Docker fetches the same": {p: docker(props{"spark.mesos.uris": strings.Join(files, ",")}), want: []string{"files to fetch"}},
	} {
		t.Run(rule, func(t *testing.T) {
			s := submission(tc.p)
			s.Args, s.Environment = tc.args, tc.env
			_, _, err := Describe(home(t), s)
			if (err != nil) != (tc.want != nil) {
				t.Fatalf("got %v, want %q", err, tc.want)
			}
			for _, want := range tc.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q lacks %q", err, want)
				}
			}
		})
	}
}

// An earlier release has stored drivers that leave less room for the agent than is asked of new ones.
func TestStoredDriversAreTriedIfTheyMayFit(t *testing.T) {
	for size, tried := range map[int]bool{(mesossize.MaxArgument - mesossize.AgentOverhead) / 2: true, mesossize.MaxArgument / 2: false} {
		s := submission(nil)
		d := describe(t, home(t), s)
		s.Environment = props{"BIG": strings.Repeat("x", size)}
		_, _, err := Describe(home(t), s)
		wantInvalid(t, err, "environmentVariables")
		d.Environment = sortedKV(s.Environment)
		if _, err := Task(home(t), d, Placement{}); (err == nil) != tried {
			t.Errorf("a variable of %d bytes: %v", size, err)
		}
	}
}

func TestOptionalScriptsMakeRoomForALongCommand(t *testing.T) {
	c := home(t)
	for _, command := range []string{strings.Repeat("x", MaxCommandLength), strings.Repeat(`"$a"`, 15_000)} {
		s := Submission{Properties: props{KeyCommand: command, KeyKillGracePeriod: "1m"}}
		if _, warnings, err := Describe(c, s); err != nil || !strings.Contains(fmt.Sprint(warnings), "grace period") {
			t.Fatalf("%.8s…: got %v, %v, want a warning about the grace period", command, warnings, err)
		}
		if got := line(t, c, s); got != command {
			t.Errorf("command line = %.80s…, want only %.8s…", got, command)
		}
	}
}
