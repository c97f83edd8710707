package redact

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestSecretsInTextAreHidden(t *testing.T) {
	const hidden = Mask
	for text, want := range map[string]string{
		"":                           "",
		"no  secrets\n\there: x=1":   "no  secrets\n\there: x=1",
		"user tiger, pass tiger":     "user " + hidden + ", pass " + hidden,
		"password=a b":               "password=" + hidden + " b",
		"password = a":               "password = " + hidden,
		"spark.ssl.keyPassword: a b": "spark.ssl.keyPassword: " + hidden, // YAML
		"user: ann\npassword: correct horse\nport: 1":                     "user: ann\npassword: " + hidden + "\nport: 1",
		"{user: ann, password: x}":                                        "{user: ann, password: " + hidden + "}",
		"user=ann,password=x,day=1":                                       "user=ann,password=" + hidden + ",day=1",
		"run --token a --verbose b":                                       "run --token " + hidden + " --verbose b",
		"run --password 'a b' c":                                          "run --password '" + hidden + "' c",
		`run --password=a"b c"d e`:                                        "run --password=" + hidden + " e",
		`{"password":"a","b":"c"}`:                                        `{"password":"` + hidden + `","b":"c"}`,
		`{"password" : "a\"b", "b": 1}`:                                   `{"password" : "` + hidden + `", "b": 1}`,
		`sh -c "x '{\"password\":\"a\"}' y"`:                              `sh -c "x '{\"password\":\"` + hidden + `\"}' y"`,
		`.option("password", "x").load()`:                                 `.option("password", "` + hidden + `").load()`,
		"CREATE USER u PASSWORD 'x';":                                     "CREATE USER u PASSWORD '" + hidden + "';",
		"<password>x</password>":                                          "<password>" + hidden + "</password>",
		"jdbc:sqlserver://h:1433;user=u;password=x;a=b":                   "jdbc:sqlserver://h:1433;user=u;password=" + hidden + ";a=b",
		"jdbc:postgresql://h/db?user=u&password=x&ssl=true":               "jdbc:postgresql://h/db?user=u&password=" + hidden + "&ssl=true",
		"Authorization: Basic dTpw, x":                                    "Authorization: Basic " + hidden + ", x",
		`"authorization": "Bearer abc"`:                                   `"authorization": "Bearer ` + hidden + `"`,
		"sent bearer 0123456789abcdef":                                    "sent bearer " + hidden,
		"bearer authentication failed":                                    "bearer authentication failed",
		"got eyJhbGciOi.eyJzdWIi.c2ln from h":                             "got " + hidden + " from h",
		"The AWS Access Key Id AKIAIOSFODNN7EXAMPLE is bad":               "The AWS Access Key Id " + hidden + " is bad",
		"PGPASSWORD=x psql -h db":                                         "PGPASSWORD=" + hidden + " psql -h db",
		"mysql -u root -px db":                                            "mysql -u root -p" + hidden + " db",
		"mysql -p123456":                                                  "mysql -p" + hidden,
		"curl -u ann:123456":                                              "curl -u ann:" + hidden,
		"curl -u ann:/Xy9abc":                                             "curl -u ann:" + hidden,
		"sshpass -p -Xy9abc":                                              "sshpass -p " + hidden,
		"Authorization: SSWS abc":                                         "Authorization: SSWS " + hidden,
		"curl -H 'Authorization: abc' h":                                  "curl -H 'Authorization: " + hidden + "' h",
		"sshpass -p x ssh -p 22 h":                                        "sshpass -p " + hidden + " ssh -p 22 h",
		"curl -su ann:x https://h/":                                       "curl -su ann:x https://h/",
		"curl -u ann:x https://h/":                                        "curl -u ann:" + hidden + " https://h/",
		"run -u ann -p x":                                                 "run -u ann -p " + hidden,
		"http_proxy=ann:x@proxy:3128 run":                                 "http_proxy=ann:" + hidden + "@proxy:3128 run",
		"a: 1\npassword: >-\n  x\n\n  y\nb: 2":                            "a: 1\npassword: " + hidden + "\nb: 2",
		"spark.ssl.keyPassword  x\nspark.a  b":                            "spark.ssl.keyPassword  " + hidden + "\nspark.a  b",
		"machine h login u password x":                                    "machine h login u password " + hidden,
		"echo x | docker login -u u --password-stdin":                     "echo " + hidden + " | docker login -u u --password-stdin",
		"GRANT ALL TO u IDENTIFIED BY 'x'":                                "GRANT ALL TO u IDENTIFIED BY '" + hidden + "'",
		"smbclient -U u%x //h/s":                                          "smbclient -U u%" + hidden + " //h/s",
		"AccountName=a;AccountKey=x==;Suffix=b":                           "AccountName=a;AccountKey=" + hidden + ";Suffix=b",
		"org.apache.hadoop.security.token.InvalidToken: Token is expired": "org.apache.hadoop.security.token.InvalidToken: Token is expired",
	} {
		got := Text(DefaultPattern, text, "tiger")
		if got != want {
			t.Errorf("%q: %q, not %q", text, got, want)
		}
		if again := Text(DefaultPattern, got); again != got {
			t.Errorf("%q: %q when redacted again", got, again)
		}
	}
	if got := Text(nil, "password=a http://u:p@h"); got != "password=a http://"+hidden+"@h" {
		t.Errorf("without a pattern: %q", got)
	}
}

// Scripts and people have to read what is not secret.
func TestOrdinaryTextIsUnchanged(t *testing.T) {
	for _, text := range []string{
		"http://h:80/p?x=a@b", "hdfs://user@nn/p", "s3a://bucket/tokenizer/v2", "https://b/k?monkey=1&signal=2", "http://[::1]:80/a@b", "mailto:a@b :// ://@ http://%@",
		"mkdir -p /data/in", "ssh -p 2222 h", "docker run -u spark -p 8080:80 image", "docker run --user spark:spark image", "psql -p 5432",
		"app.py --max-tokens 512 --tokenizer bert --date 2024-01-31", "--password-file /etc/pw --secret-type env", "--password $DB_PASSWORD --token ${TOKEN}",
		"password authentication failed for user ann", "Access denied for user 'root' (using password: YES)", "PWD=/root make", "tokens: 17, primary.key=id",
		"spark.hadoop.security.authorization=true", "spark.authenticate=true", "bypass=x", "image:1.0@sha256:0a1b", "Bearer tokens are refused",
		"tokens_per_second: 12.5", "--partition-key id --secretary bob", "SELECT token, count(*) FROM t GROUP BY token", "/data/passwords/x.csv",
		"Access token expired", "--columns user,password,day", "cp -p a b", "Job 'password-reset-mailer' finished", "https://ann@git.example.com/x",
		`{"user":"ann","day":"2024-01-31"}`, "java.lang.IllegalStateException: no input", "key: value", "a:b", "12:30@noon", "org.example:lib:1.0@jar",
	} {
		if got := Text(DefaultPattern, text); got != text {
			t.Errorf("Text(%q) = %q, want no change", text, got)
		}
		if got := strings.Join(New(DefaultPattern, nil).Words(strings.Fields(text)), " "); got != text {
			t.Errorf("%q as words: %q", text, got)
		}
	}
}

func TestPasswordsAndSignaturesOfURLsAreHidden(t *testing.T) {
	const hidden = Mask
	for text, want := range map[string]string{
		"http://u:p@h/a?q=1": "http://" + hidden + "@h/a?q=1",
		"http://:p@h/a":      "http://" + hidden + "@h/a",
		"http://u:p@ss@h/a":  "http://" + hidden + "@h/a",
		"http://u:p/s#s@h/a": "http://" + hidden + "@h/a",
		// a list
		"http://u:p@h/a,http://v:q@h/b,http://h:1/c": "http://" + hidden + "@h/a,http://" + hidden + "@h/b,http://h:1/c",
		// a command
		"curl -s https://u:p@h/x | sh": "curl -s https://" + hidden + "@h/x | sh",
		// pre-signed links
		"https://b/k?X-Amz-Credential=c&X-Amz-Date=d&X-Amz-Signature=s": "https://b/k?X-Amz-Credential=" + hidden + "&X-Amz-Date=d&X-Amz-Signature=" + hidden,
		"https://b/k?sv=1&sig=s%3D#f":                                   "https://b/k?sv=1&sig=" + hidden + "#f",
		"https://b/k?access_token=s,https://b/l?api-key=t":              "https://b/k?access_token=" + hidden + ",https://b/l?api-key=" + hidden,
		// spark-submit names an application after the last part of its URL
		"app.py?sv=1&sig=s":             "app.py?sv=1&sig=" + hidden,
		"c/aws4_request&my-signature=s": "c/aws4_request&my-signature=" + hidden,
	} {
		for _, pattern := range []*regexp.Regexp{nil, DefaultPattern} {
			if got := Text(pattern, text); got != want {
				t.Errorf("%q: %q, not %q", text, got, want)
			}
		}
	}
}

func TestSecretsInCommandLinesAreHidden(t *testing.T) {
	const hidden = Mask
	for line, want := range map[string]string{
		"":                                 "",
		"a|b":                              "a|b",
		"--password|x y|z":                 "--password|" + hidden + "|z",
		"--password|--verbose|y":           "--password|--verbose|y",
		"--password=x y|z":                 "--password=" + hidden + "|z",
		"-Dmy.secret=x":                    "-Dmy.secret=" + hidden,
		"-Dx=my-token":                     "-Dx=" + hidden,
		"my-token":                         hidden,
		"bash|-c|run -u a --pw x y":        "bash|-c|run -u a --pw " + hidden + " y",
		"k=v=w":                            "k=v=w",
		"url=http://user:pw@h/p":           "url=http://" + hidden + "@h/p",
		"-----BEGIN PRIVATE KEY-----|MII|": "-----BEGIN PRIVATE KEY-----|" + hidden + "|",
		"password: >\n x|y|z":              "password: " + hidden + "|y|z",
		"mysql|-phunter2|db":               "mysql|-p" + hidden + "|db",
		`{"password":"a b"}|c`:             `{"password":"` + hidden + `"}|c`,
	} {
		got := New(DefaultPattern, nil).Words(strings.Split(line, "|"))
		if !slices.Equal(got, strings.Split(want, "|")) {
			t.Errorf("%q: %q, not %q", line, got, want)
		}
	}
	if got := New(nil, nil).Words([]string{"--password", "x"}); got[1] != "x" {
		t.Errorf("without a pattern, everything is kept except %q", got)
	}
}

func TestRedactHidesByKeyAndByValue(t *testing.T) {
	for k, v := range map[string]string{
		"spark.mesos.secret": "x", "spark.hadoop.fs.s3a.access.key": "y", "spark.MyToken": "z", "spark.accessKey": "k",
		"spark.hadoop.fs.azure.account.key.a.dfs.core.windows.net": "x", "spark.hadoop.fs.gs.auth.service.account.private.key": "x",
		"spark.a": "my-token", "spark.ok": "fine",
	} {
		if v = Value(DefaultPattern, k, v); (v == Mask) == (k == "spark.ok") {
			t.Errorf("redacted value of %s = %q, want all values hidden except that of spark.ok", k, v)
		}
	}
	if Value(regexp.MustCompile(""), "secret", "x") != "x" || Value(nil, "secret", "x") != "x" {
		t.Error("an empty pattern must redact nothing")
	}
}

func TestOptionsOfOtherProgramsAndSentencesStayVisible(t *testing.T) {
	for text, secret := range map[string]string{
		"sshpass -e ssh h mkdir -p /data":                     "",
		"docker run --name mongo -d -p 27017 mongo":           "",
		"beeline --name ann -p 123456":                        "123456",
		`sshpass -e ssh -o Proxy="sshpass -p 123456 ssh j" h`: "123456",
		"sshpass -e ssh -p 2222 h":                            "",
		"sshpass -f file scp -p /data/in.csv h:":              "",
		"docker run --name mongo -p 27017 mongo":              "",
		"Authorization: access denied.":                       "",
		"Authorization: Splunk hunter was sent":               "hunter",
		"Authorization: denied by policy":                     "",
		"sshpass -p 123456 ssh -p 2222 h":                     "123456",
		"sshpass -e ssh h mongo -p 123456":                    "123456",
		"sshpass -e ssh h sshpass -p 123456 ssh i":            "123456",
		"Authorization: Bearer abcdef was invalid":            "abcdef",
	} {
		want := text
		if secret != "" {
			want = strings.Replace(text, secret, Mask, 1)
		}
		if got := Text(DefaultPattern, text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSecretsThatResembleHarmlessTextAreHidden(t *testing.T) {
	for _, text := range []string{
		"MYSQL_PWD=/hunter2", "PWD=hunter2", "password=$hunter2", "password=[a]hunter2", `password="a"hunter2`,
		"https://ann%3ahunter2@host/a", "https://hunter2abcdefghijklmnopqrstuvwxyz@host/a",
		"<name>db.password</name><value>hunter2</value>", "Server=db;UID=ann;PWD=/hunter2", "Server=db; UID=ann; PWD=/hunter2",
		"DSN=My DB;PWD=/hunter2", `"password=a` + strings.Repeat(".", 20) + `"` + strings.Repeat(" ", 20) + `--token "abc hunter2"`,
		"PWD=/hunter2;UID=ann", "jdbc:redshift://h/db?UID=ann&PWD=/hunter2", "jdbc:redshift://h/db?PWD=/hunter2",
		"Data Source=db;PWD=/hunter2", "HOSTNAME=db;PORT=5;PWD=/hunter2", "DSN = x; UID = a; PWD = /hunter2",
		"mysql -uapp -pa'1 db\nmysql -uroot -p'b2 hunter2' db",
		"UID=ann ;PWD=/hunter2", "UID=ann;  PWD=/hunter2", "UID=ann;;PWD=/hunter2", "PWD=/hunter2 ; UID = ann", "PWD=/hunter2;User ID=ann",
		`-Ddb.password="abc hunter2`, `-Xmx1g -Ddb.password='abc hunter2 -Da=b`, "UID=a;Opt={a;b};PWD=/hunter2",
		"PWD=/hunter2;initial catalog=db;uid=a", `-Ddb.password="&abc hunter2`, "Server=db ; PWD=/hunter2 ; USER=ann",
	} {
		assert.NotContains(t, Text(DefaultPattern, text), "hunter2")
	}
}

func TestArgumentsWithWhiteSpaceInASecretAreHidden(t *testing.T) {
	for _, line := range []string{
		"PWD=/my hunter2;UID=ann", "--password|'abc\nhunter2", "-Ddb.password=\"abc\nhunter2 -Da=b", "-Dpassword='abc --token|hunter2",
	} {
		assert.NotContains(t, strings.Join(New(DefaultPattern, nil).Words(strings.Split(line, "|")), "|"), "hunter2")
	}
}

func TestAnUnclosedQuoteDoesNotRevealRepeatedSecrets(t *testing.T) {
	for value, repeat := range map[string]string{
		"Server=db;Password='hunter2;UID=ann": "'hunter2",
		"-Ddb.password=`hunter2 -Da=b":        "`hunter2",
		"a.password='abc\nb.token=hunter2":    "hunter2",
	} {
		assert.Equal(t, value, Text(DefaultPattern, repeat, SecretsOfPair(DefaultPattern, "CONF", value)...), Mask)
	}
}

func TestAQuoteAfterTheNameOfASecretDoesNotHideOtherText(t *testing.T) {
	for _, text := range []string{
		`url = f"jdbc:x://h?password=" + shown`, `read -s -p"Password: " pw && shown`, `password="'abc" shown`, "token='abc def\nshown",
		`url = f"x?password="+pw + shown`, `curl -H"X-Token: "$T shown`,
	} {
		assert.Contains(t, Text(DefaultPattern, text), "shown")
	}
}

func TestTextThatOnlyMentionsASecretIsKept(t *testing.T) {
	for _, text := range []string{
		"Unexpected token: x", "secret://host/path", "login --password | tee out", "OLDPWD=/srv", "PWD=/srv",
		"cd /data;PWD=/data ./job", "A=1 ./first && PWD=/data ./job", "export X=1; PWD=/srv/app; ./job", "UID=1; OLDPWD=/srv ./job",
		"PWD=/srv; X=1 ./job", "A=1; PWD=/work; ./job s3://b/in",
		"export PWD=/srv/app; export HOST=db; ./job", "export HOST=db; cd /app; PWD=/app ./job",
	} {
		assert.Equal(t, "text", Text(DefaultPattern, text), text)
	}
	assert.Equal(t, "a line that ends with CRLF", Text(DefaultPattern, "password=a\r\nnext"), "password="+Mask+"\r\nnext")
}
