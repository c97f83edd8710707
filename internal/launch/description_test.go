package launch

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestSecretsAreFoundInArgumentsPropertiesAndEnvironment(t *testing.T) {
	d := &Description{
		Args: []string{"--password", "in args", "token=t-1", "https://u:p%40ss@h/x?day=today", "plain"},
		Properties: []KV{
			{"spark.ssl.keyPassword", "tiger"}, {"spark.app.name", "plain"}, {"spark.token.enabled", "true"},
			{"spark.driver.extraJavaOptions", "-Dkey.password=inside -Dx=y"},
		},
		Environment: []KV{{"DB_PASSWORD", "env"}, {"HOME", "/root"}},
	}
	want := []string{"in args", "p%40ss", "inside", "tiger", "p@ss", "t-1", "env"}
	if got := d.Secrets(redact.DefaultPattern); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestErrorsAndWarningsHideSecrets(t *testing.T) {
	const url = "http://ann:hush@h/a.jar"
	for _, text := range []string{
		Warning{"spark.jars", "agents cannot find " + url}.String(), (&InvalidError{Key: "spark.jars", Value: url, Reason: "bad " + url}).Error(),
		(&InvalidError{Key: "spark.x", Reason: "bad " + url}).Error(),
	} {
		if strings.Contains(text, "hush") || !strings.Contains(text, "@h/a.jar") {
			t.Errorf("message = %q, want the URL without its password", text)
		}
	}
}

func TestASecretIsHiddenWhereverItIsRepeated(t *testing.T) {
	d := &Description{Command: "curl -u ann:hush-1 h; echo hush-1", Args: []string{"--password", "hush-2", "hush-2", "yes"}, Properties: []KV{{"spark.x", "hush-2 visible"}}}
	shown := d.Display(redact.DefaultPattern)
	if text := fmt.Sprint(shown); strings.Contains(text, "hush") || !strings.Contains(text, "visible") || !strings.Contains(text, "yes") {
		t.Errorf(`Display = %s, want "hush" hidden, and "visible" and "yes" kept`, text)
	}
}

func TestDisplayAllocatesInProportionToTheSecrets(t *testing.T) {
	bytesForEach := func(secrets int) uint64 {
		d := new(Description)
		for i := range secrets {
			d.Properties = append(d.Properties, KV{fmt.Sprintf("spark.db%d.password", i), fmt.Sprintf("hush-%06d", i)}, KV{fmt.Sprintf("spark.db%d.user", i), "ann"})
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		d.Display(redact.DefaultPattern)
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / uint64(secrets)
	}
	if few, many := bytesForEach(100), bytesForEach(1500); many > 3*few {
		t.Errorf("%d bytes for each of 100 secrets, and %d for each of 1,500", few, many)
	}
}

func TestTheNameIsRedactedAsIfAllPartsWereSearched(t *testing.T) {
	places := []func(d *Description, secret string){
		func(d *Description, s string) { d.Args = append(d.Args, "--password", s) },
		func(d *Description, s string) { d.AppResource = "https://me:" + s + "@host/app.jar" },
		func(d *Description, s string) { d.Command = "mysql -p'" + s[:3] + "'" + s[3:] },
		func(d *Description, s string) { d.Environment = append(d.Environment, KV{"DB_PASS", s}) },
		func(d *Description, s string) { d.Properties = append(d.Properties, KV{"spark.db.token", s}) },
		func(d *Description, s string) {
			d.Properties = append(d.Properties, KV{"spark.db", fmt.Sprintf("https://me:%s%%%X%s@host", s[:3], s[3], s[4:])})
		},
		func(d *Description, s string) {
			d.Properties = append(d.Properties, KV{sparkconf.DriverJavaOptions.Name, `-Dsecret=` + s[:3] + `"` + s[3:] + `"`})
		},
	}
	dice, redacted := rand.New(rand.NewPCG(1, 2)), 0
	for range 500 {
		d := &Description{Name: "nightly", Args: []string{"--date", "today"}, Properties: []KV{{"spark.cores.max", "4"}}}
		for _, i := range dice.Perm(len(places))[:3] {
			secret := fmt.Sprintf("h%05x", dice.IntN(1<<20))
			if places[i](d, secret); dice.IntN(3) == 0 {
				d.Name += "-" + secret
			}
		}
		want := redact.Text(redact.DefaultPattern, d.Name, d.repeatedSecrets(redact.DefaultPattern)...)
		if got := d.DisplayName(redact.DefaultPattern); got != want {
			t.Fatalf("got %q, want %q for %+v", got, want, d)
		}
		if strings.Contains(want, redact.Mask) {
			redacted++
		}
	}
	if redacted < 250 {
		t.Errorf("only %d names have a secret", redacted)
	}
}

func TestPartsThatTheNameDoesNotRepeatAreNotSearched(t *testing.T) {
	d := &Description{Name: "customer-orders", Args: []string{"--sql", "SELECT 1"}}
	for i := range 100 {
		d.Properties = append(d.Properties, KV{fmt.Sprint("spark.hadoop.option", i), "value"})
	}
	if parts := d.partsRepeatedIn(d.Name); parts.Args != nil || len(parts.Properties) > 5 {
		t.Errorf("repeatedInName = %+v, want no arguments and at most 5 properties", parts)
	}
}
