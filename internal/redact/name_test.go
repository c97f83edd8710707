package redact

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestFiltersPassEveryUsualNameOfASecret(t *testing.T) {
	parts := slices.Concat(keyKinds, []string{
		"secret", "Secret", "pass", "PASS", "word", "wd", "phrase", "code", "token", "credential", "cred", "creds", "pwd", "pw", "Pw",
		"cookie", "key", "Key", "KEY", "db", "x", "1", ".", ".", "_", "-",
	})
	dice, secrets := rand.New(rand.NewPCG(1, 2)), 0
	for range 5000 {
		name := ""
		for range 1 + dice.IntN(4) {
			name += parts[dice.IntN(len(parts))]
		}
		want := commonSecretName.MatchString(nameWords(name))
		if got := isSecretKey(DefaultPattern, name); got != want {
			t.Errorf("%s: secret is %v, but the pattern alone says %v", name, got, want)
		}
		if want {
			secrets++
		}
	}
	if secrets < 500 {
		t.Errorf("only %d of the names are secrets", secrets)
	}
}

func TestOrdinaryPropertiesAreNotMatchedAgainstThePattern(t *testing.T) {
	for _, name := range []string{
		"spark.reducer.maxSizeInFlight", "spark.hadoop.mapreduce.fileoutputcommitter.algorithm.version", "spark.kerberos.keytab",
		"spark.sql.streaming.stateStore.maintenanceSeconds", "spark.hadoop.fs.s3a.connection.maximum",
	} {
		if mayBeSecret(name) && mayBeCommonName(nameWords(name)) {
			t.Errorf("%s passes both filters", name)
		}
	}
}

func TestAShortNameThatEndsWithPWDIsNotAWorkingDirectory(t *testing.T) {
	assert.NotContains(t, Text(DefaultPattern, "DB_PWD=/hunter2"), "hunter2")
}

func TestTheListOfUsersInAVolumeIsNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		"/etc/passwd:/etc/passwd:ro,/a:/b": "/etc/passwd:/etc/passwd:ro,/a:/b",
		"/srv/users:/etc/passwd:rw":        "/srv/users:/etc/passwd:rw",
		"/etc/passwd:rosebud":              "/etc/passwd:" + Mask,
		"passwd:ro":                        "passwd:" + Mask,
	} {
		assert.Equal(t, text, Text(DefaultPattern, text), want)
	}
}
