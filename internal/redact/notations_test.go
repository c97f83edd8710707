package redact

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Names and ordinary words for random texts.
var (
	secretNames = []string{"password", "db.password", "DB_PASS", "dbPassword", "passwd", "pwd", "token", "API_TOKEN", "api-key", "client_secret", "AccountKey", "spark.ssl.keyPassword", "passphrase", "credentials"}
	innocent    = []string{"app.py", "2024-01-31", "--date", "orders", "--verbose", "s3a://bucket/in", "http://h:80/p", "x=1", "user=ann", "8080", "-n", "/data/in", "hdfs://nn/a,hdfs://nn/b", "ValueError:", "no", "rows", "day:", "\"quoted", "words\"", "(a,", "b)", "key=value;", "--max-tokens", "512", "it's", "ann@example.com", "[INFO]", "a->b", "{}", "50%"}
)

// notations write a secret as people do. Those in blanks take secrets with blanks in them.
var (
	notations = map[string]func(name, secret string) string{
		"option":      func(n, s string) string { return "--" + n + " " + s },
		"option=":     func(n, s string) string { return "--" + n + "=" + s },
		"java option": func(n, s string) string { return "-D" + n + "=" + s },
		"assignment":  func(n, s string) string { return n + "=" + s },
		"with blanks": func(n, s string) string { return n + " = " + s },
		"list":        func(n, s string) string { return "user=x," + n + "=" + s + ",day=1" },
		"jdbc":        func(n, s string) string { return "jdbc:sqlserver://h:1433;user=x;" + n + "=" + s + ";encrypt=true" },
		"jdbc query": func(n, s string) string {
			return "jdbc:mysql://h/db?user=x&" + n + "=" + url.QueryEscape(s) + "&ssl=true"
		},
		"mysql":           func(_, s string) string { return "mysql -u root -p" + s },
		"sshpass":         func(_, s string) string { return "sshpass -p " + s + " ssh h" },
		"curl":            func(_, s string) string { return "curl -s -u ann:" + s + " http://h/" },
		"user, password":  func(_, s string) string { return "-u ann -p " + s },
		"url":             func(_, s string) string { return "https://ann:" + url.QueryEscape(s) + "@host/p" },
		"signed url":      func(_, s string) string { return "https://b/k?X-Amz-Date=1&X-Amz-Signature=" + url.QueryEscape(s) },
		"encoded":         func(n, s string) string { return "http://h/?q=" + n + "%3D" + url.QueryEscape(s) },
		"header":          func(_, s string) string { return `curl -H "Authorization: Bearer ` + s + `" http://h/` },
		"api key in json": func(_, s string) string { return `{"Authorization":"Basic ` + s + `"}` },
		"yaml flow":       func(n, s string) string { return "{user: x, " + n + ": " + s + "}" },
		"oracle": func(_, s string) string {
			return "jdbc:oracle:thin:ann/" + strings.ReplaceAll(s, ":", "") + "@db:1521:x"
		},
		"function":       func(_, s string) string { return `setPassword("` + s + `")` },
		"hadoop's xml":   func(n, s string) string { return "<name>x." + n + "</name><value>" + s + "</value>" },
		"list in json":   func(n, s string) string { return `{"` + n + `":["` + s + `","` + s + `"]}` },
		"object in json": func(_, s string) string { return `{"credentials":{"user":"x","key":"` + s + `"}}` },
		"in two":         func(n, s string) string { return n + "=" + s + ";" + n + "2=" + s },
	}
	quoted = map[string]func(name, secret string) string{
		"json":           func(n, s string) string { return `{"user":"x",` + encoded(n) + ":" + encoded(s) + `,"a":[1]}` },
		"spaced json":    func(n, s string) string { return `{ "user" : "x", ` + encoded(n) + " : " + encoded(s) + " }" },
		"json in json":   func(n, s string) string { return encoded(`{"user":"x",` + encoded(n) + ":" + encoded(s) + `}`) },
		"shell":          func(n, s string) string { return "--" + n + " " + inShell(s) },
		"shell variable": func(n, s string) string { return n + "=" + inShell(s) + " run" },
		"double quotes":  func(n, s string) string { return "--" + n + "=" + encoded(s) },
		"yaml":           func(n, s string) string { return "a: b\n" + n + ": " + strings.Trim(s, ` "'`) + "x\nc: d" },
		"yaml block":     func(n, s string) string { return n + ": |\n  " + s + "\n  " + s + "\nc: d" },
		"sql": func(_, s string) string {
			return "CREATE USER x IDENTIFIED BY '" + strings.ReplaceAll(s, "'", "") + "'"
		},
		"python": func(n, s string) string { return `.option("` + n + `", ` + encoded(s) + `)` },
	}
)

func encoded(text string) string {
	raw, _ := json.Marshal(text)
	return strings.NewReplacer(`\u0026`, "&", `\u003c`, "<", `\u003e`, ">").Replace(string(raw))
}

func inShell(text string) string {
	return "'" + strings.NewReplacer("'", `'\''`, `\`, "").Replace(text) + "'"
}

func anyWords(t *rapid.T, label string) string {
	return strings.Join(rapid.SliceOfN(rapid.SampledFrom(innocent), 0, 4).Draw(t, label), " ")
}

// shows reports whether a text has a part of a secret.
func shows(text, secret string) bool {
	for i := 0; i+4 <= len(secret); i++ {
		if part := secret[i : i+4]; strings.Count(part, "Q")+strings.Count(part, "Z") > 1 && strings.Contains(text, part) {
			return true
		}
	}
	return false
}

func TestNoNotationShowsASecret(t *testing.T) {
	for name, write := range notations {
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				check(t, write, rapid.StringMatching(`[QZ](?:[QZ]|[QZ!%+.^_~:/$-]){6,12}[QZ]`).Draw(t, "secret"))
			})
		})
	}
	for name, write := range quoted {
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				check(t, write, rapid.StringMatching(`[QZ](?:[QZ]|[!%+.^_~:/$,;&=#@"'\\ ()-]){6,12}[QZ]`).Draw(t, "secret"))
			})
		})
	}
}

func check(t *rapid.T, write func(name, secret string) string, secret string) {
	part := write(rapid.SampledFrom(secretNames).Draw(t, "name"), secret)
	text := anyWords(t, "before") + "\n" + part + "\n" + anyWords(t, "after")
	for what, shown := range map[string]string{
		"text": Text(DefaultPattern, text), "property": Value(DefaultPattern, "spark.x", part),
		"word":  New(DefaultPattern, nil).Words([]string{"a", part, "b"})[1],
		"words": strings.Join(New(DefaultPattern, nil).Words(strings.Split(part, " ")), " "),
	} {
		if what == "words" && (strings.ContainsAny(secret, " =") || strings.Contains(part, "\n")) {
			continue
		}
		if shows(shown, secret) {
			t.Fatalf("%s: %s\nfrom %s", what, shown, text)
		}
	}
}

func TestTextWithoutSecretsIsUnchanged(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := anyWords(t, "text")
		if got := Text(DefaultPattern, text); got != text {
			t.Fatalf("%s\nfrom %s", got, text)
		}
		if got := New(DefaultPattern, nil).Words(strings.Fields(text)); strings.Join(got, " ") != text {
			t.Fatalf("%q\nfrom %s", got, text)
		}
	})
}

func TestRedactingTwiceChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		once := Text(DefaultPattern, strings.ReplaceAll(rapid.String().Draw(t, "text"), "\x00", ""))
		words := strings.Split(once, " ")
		if got := New(DefaultPattern, nil).Words(words); len(got) != len(words) {
			t.Fatalf("%q has other words: %q", words, got)
		}
		if got := Text(DefaultPattern, once); got != once {
			t.Fatalf("redacting %q again gave %q, want no change", once, got)
		}
	})
}
