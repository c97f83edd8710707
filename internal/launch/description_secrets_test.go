package launch

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// misleadingWords look as if a secret followed them.
var misleadingWords = []string{
	"--no-password", "--use-token", "--db.password", "password:", "token=", "secret =", `"password",`, `--password "`, "token=[",
	"=", ":", "mysql", "sshpass -p", "redis-cli -a", "curl -u", "Authorization: Basic", "identified by '", "aws_session_token",
	"-----BEGIN PRIVATE KEY-----", "https://me:", "password=password", "plain", "",
}

// addMisleadingWord adds an argument, a property or a variable, before or after the existing ones.
func addMisleadingWord(d *Description, dice *rand.Rand) {
	word := misleadingWords[dice.IntN(len(misleadingWords))]
	pair := KV{fmt.Sprint("other.", dice.Int()), word}
	side := dice.IntN(2)
	switch dice.IntN(4) {
	case 0:
		d.Args = slices.Insert(d.Args, side*len(d.Args), word)
	case 1:
		d.Environment = slices.Insert(d.Environment, side*len(d.Environment), pair)
	case 2:
		d.Properties = slices.Insert(d.Properties, side*len(d.Properties), pair)
	case 3:
		d.Properties = append(d.Properties, KV{sparkconf.DriverDefaultJavaOptions.Name, word})
	}
}

func TestAllOfASecretOptionIsHiddenAlthoughItResemblesAList(t *testing.T) {
	for _, d := range []Description{
		{Args: []string{"--password", "abc,user=x9z"}},
		{Args: []string{"--password=abc,user=x9z"}},
		{Args: []string{"--password", "&Xy=x9z1"}},
		{Args: []string{"--password", "abc user=x9z"}},
		{Args: []string{"--conf", "spark.db.password=abc,user=x9z"}},
		{Command: "DB_PASSWORD=abc,user=x9z ./job"},
		{Properties: []KV{{"spark.executor.extraJavaOptions", ` -Ddb.password=abc,user=x9z -Dn="a b"`}}},
		{Command: "load --password 'abc,user=x9z'"},
		{Command: "export DB_PASSWORD=abc,user=x9z; ./job abc,user=x9z"},
		{Properties: []KV{{"spark.executor.extraJavaOptions", "-Xss1m -Ddb.password=abc,user=x9z"}}},
	} {
		assert.NotContains(t, fmt.Sprint(d.Display(redact.DefaultPattern)), "x9z")
	}
}

func TestWhatFollowsASecretIsShown(t *testing.T) {
	for _, d := range []Description{
		{Command: `bash -c "USE_TOKEN=false MODE=prod ./job --in /data"`},
		{Command: `ssh host "TOKEN=$API_TOKEN python etl.py --in /data"`},
		{Command: "PWD=" + redact.Mask + ";DIR=/data"},
		{Command: "echo TTY=pts/0 ; PWD=/data ; USER=root"},
		{Properties: []KV{{"spark.executor.extraJavaOptions", `-Ddb.password="ab,cdef gh" -Din=/data -Dapp="my job"`}}},
	} {
		assert.Contains(t, fmt.Sprint(d.Display(redact.DefaultPattern)), "/data")
	}
}

func TestACommandThatOnlyPassesAVariableIsShown(t *testing.T) {
	d := Description{Command: "./job --token $TOKEN; echo $TOKEN; ls"}
	assert.Contains(t, d.Display(redact.DefaultPattern).Command, "echo $TOKEN; ls")
}

func TestNoOtherFieldCanUnhideASecret(t *testing.T) {
	const secret = "xyzzy-42"
	pattern := redact.DefaultPattern
	for name, alone := range map[string]Description{
		"option":        {Args: []string{"--password", secret}},
		"dotted option": {Args: []string{"--db.password", secret}},
		"assignment":    {Args: []string{"db.password=" + secret}},
		"URL":           {Args: []string{"https://me:" + secret + "@host/db"}},
		"resource":      {AppResource: "https://me:" + secret + "@host/app.jar"},
		"command":       {Command: "load --no-password --db.token " + secret},
		"variable":      {Environment: []KV{{"DB_PASS", secret}}},
		"property":      {Properties: []KV{{"spark.db.password", secret}}},
		"Java option":   {Properties: []KV{{sparkconf.DriverJavaOptions.Name, "-Ddb.password=" + secret}}},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range testutil.Sample[uint64](100, 500) {
				dice := rand.New(rand.NewPCG(seed, 0))
				d := alone
				d.Name = "load-" + secret
				d.Environment = slices.Concat(d.Environment, []KV{{"COPY", secret}})
				for range dice.IntN(6) {
					addMisleadingWord(&d, dice)
				}
				output := redact.Text(pattern, "cannot log in with "+secret, d.Secrets(pattern)...)
				shown := fmt.Sprintln(d.Display(pattern), d.DisplayName(pattern), d.WithoutSecrets(pattern, d.Name), output)
				if strings.Contains(shown, secret) {
					t.Fatalf("seed %d: %+v is shown as %s", seed, d, shown)
				}
			}
		})
	}
}

func TestASwitchDoesNotHideTheNextProperty(t *testing.T) {
	d := Description{Properties: []KV{{"spark.a", "--no-password"}, {"spark.b", "visible"}}}
	if got := d.Display(redact.DefaultPattern).JavaOptions[1]; got != "-Dspark.b=visible" {
		t.Errorf("got %q, want the property as it is", got)
	}
}

func TestASecretThatIsANameUnhidesNothing(t *testing.T) {
	d := Description{Environment: []KV{{"DB_PASS", "password"}}}
	for _, text := range []string{"password=xyzzy-42", "load --password xyzzy-42"} {
		if got := redact.Text(redact.DefaultPattern, d.WithoutSecrets(redact.DefaultPattern, text)); strings.Contains(got, "xyzzy") {
			t.Errorf("%q is shown as %q", text, got)
		}
	}
}

func TestNamesInARowUnhideNothing(t *testing.T) {
	for _, args := range [][]string{
		{`"password", "password","password", "xyzzy-42"`},
		{"token= secret = token=xyzzy-42"},
		{"password:", "token= token:xyzzy-42"},
	} {
		d := Description{Args: args, Environment: []KV{{"COPY", "xyzzy-42"}}}
		if got := fmt.Sprint(d.Display(redact.DefaultPattern)); strings.Contains(got, "xyzzy") {
			t.Errorf("%q is shown as %s", args, got)
		}
	}
}
