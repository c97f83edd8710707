package redact

import (
	"cmp"
	"regexp"
	"strings"
)

// This file finds secrets by their shape, where no name identifies them: well-known tokens, credentials in URLs and
// headers, and the password options of common programs. The regular expressions are slow, so each runs only on texts
// that contain one of its markers, and a byteSet rules out most markers without a search.

var (
	// signature matches query parameters that grant access to anyone who has them, as in pre-signed
	// links (S3, GCS, Azure).
	signature = regexp.MustCompile(`(?i)^(?:[?&]|&amp;)(?:sig|key|auth|[\w.-]*(?:signature|credential|secret|passw|token|api[_-]?key|access[._-]?key)[\w.-]*)=`)
	// portSuffix matches what may follow a host.
	portSuffix = regexp.MustCompile(`^\d*(?:[/?#,\s"'\x00]|$)`)
	// tokenAsUser matches a token that is used as the user name in a URL.
	tokenAsUser = regexp.MustCompile(`^\w*\d[\w-]{19,}$|^[\w-]{19,}\d\w*$`)
	// tokens match JSON Web Tokens, AWS access key IDs, and the tokens with a well-known prefix. The capture group is
	// the secret. Unlike the shapes, a token can be the whole text.
	tokens = []shape{
		inField(markers("eyJ"), `\b(eyJ[\w-]+\.[\w-]+\.[\w-]*)`),
		inField(markers("AKIA", "ASIA"), `\b((?:AKIA|ASIA)[A-Z0-9]{16})\b`),
		inField(markers("ghp_", "gho_", "ghs_", "ghu_", "github_pat_", "glpat-", "xox", "AIza", "hvs.", "token_"),
			`\b(gh[opsu]_\w{16,}|github_pat_\w{16,}|glpat-[\w-]{16,}|xox[a-z]-[\w-]{10,}|AIza[\w-]{30,}|hvs\.\w{16,}|token_[A-Z2-7]{16,})`),
	}
	// shapes match secrets by the text around them, so each match contains one of the separators. The capture groups
	// are the secrets. The first shape is user:password@host:port, which is often written without a scheme.
	shapes = []shape{
		inField(markers("@"), `(?:^|[\s\x00="'])[\w.-]+:([^\s\x00:@/"']+)@[\w.-]+:\d{2,5}\b`),
		// An Authorization header in any notation. The markers omit the first letter, so that they match either case of
		// it.
		{markers: markers("orization", "ORIZATION"),
			re: regexp.MustCompile(`(?i)\bauthorization\b[\])"'\\]*\s*(?:[:=,]|->)[\s\x00\\"']*` +
				`(?:(?:basic|bearer|negotiate|digest|token|api-?key|ntlm)[\s\x00\\]+([^\s\x00"'\\,;]+)|([\w.~+/=-]{16,}))`)},
		// Written exactly like a header, it may have any scheme or none.
		{markers: markers("Authorization"), unless: authorizationMessage,
			re: regexp.MustCompile(`\bAuthorization["'\\]*:[ "'\\]*(?:(?:Basic|Bearer)\x00|[A-Za-z-]+[ \\]+)?([^\s\x00"'\\,;]+)`)},
		{markers: markers("earer", "EARER"), re: regexp.MustCompile(`(?i)\bbearer\s+([\w.~+/=-]{16,})`)},
		inField(markers("%40"), `(?i)%3A%2F%2F[^\s\x00%&]+%3A([^\s\x00&]+?)%40`), // a URL in a URL
		// Oracle's user/password@host.
		{markers: markers("sqlplus", "jdbc:oracle"),
			re: regexp.MustCompile(`(?:\bjdbc:oracle:\w+:|\bsqlplus[\s\x00]+(?:-\S+[\s\x00]+)*)[^\s\x00/@:]+/([^\s\x00@]+)@`)},
		// SQL's IDENTIFIED BY 'password'.
		{markers: markers("dentified", "DENTIFIED"),
			re: regexp.MustCompile(`(?i)\bidentified[\s\x00]+by[\s\x00]+(?:password[\s\x00]+)?(?:"([^"]+)|'([^']+))`)},
		{markers: markers("login"), required: "password",
			re: regexp.MustCompile(`\blogin[\s\x00]+[^\s\x00]+[\s\x00]+password[\s\x00]+([^\s\x00]+)`)}, // .netrc
		// A password that is piped into a program.
		{markers: markers("echo"), required: "|",
			re: regexp.MustCompile(`\becho[\s\x00]+(?:-n[\s\x00]+)?([^\s\x00|]+)[\s\x00]*\|[^|]*(?:-stdin\b|\bkinit\b|\bsudo -S)`)},
		{markers: markers("aws_"), re: regexp.MustCompile(`\baws_s(?:ecret_access_key|ession_token)[\s\x00]+([^\s\x00=:]+)`)},
		{markers: markers("PRIVATE KEY"), re: regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----(.*?)(?:-----END|$)`)},
	}
	// authorizationMessage matches a sentence that begins like a header, such as "Authorization: access denied".
	authorizationMessage = regexp.MustCompile(`^Authorization: (?i:(?:[a-z]+ )?` +
		`(?:denied|failed|refused|missing|required|invalid|is|not))\.?(?:[\s\x00,]|$)`)
	// commands match a command line up to the password, for programs in which an option such as -p takes one.
	commands = []shape{
		inCommand("-p", `mysql\w*|mariadb[\w-]*`, ``),
		inCommand("-p", `sshpass`, `[\s\x00=]*`),
		inCommand("-p", `mongo\w*|cqlsh|beeline|(?:docker|podman|helm registry)[\s\x00]login`, `[\s\x00=]*`),
		inCommand("-a", `redis-cli`, `[\s\x00]*`),
		inCommand("-w", `ldap\w+|beeline`, `[\s\x00]*`),
		inCommand("-P", `sqlcmd|bcp|isql|unzip|zip`, `[\s\x00]*`),
		inCommand("-u", `curl|wget|https?`, userPrefix),
		inCommand("-U", `curl`, userPrefix),
		inCommand("-a", `https?`, userPrefix),
		inCommand("--user", `curl`, userPrefix),
		inCommand("--proxy-user", `curl`, userPrefix),
		inCommand("-U", `smbclient`, `[\s\x00]*[^\s\x00%]+%`),
		{markers: markers("-auth", "-credentials", "-login"), re: regexp.MustCompile(`--(?:[\w-]+-)?(?:auth|credentials|login)` + userPrefix)},
		// Any program's -p, if it directly follows a user name.
		{markers: markers(" -p", "\x00-p"), notPassword: portOrPath,
			re: regexp.MustCompile(`(?:^|[\s\x00])(?:-u|-U|--user|--username)[\s\x00=]+[^\s\x00-][^\s\x00]*[\s\x00]+-p[\s\x00]+`)},
	}
	// portOrPath matches what -p takes in other commands: ports and paths.
	portOrPath = regexp.MustCompile(`^(?:[\d.:]+(?:/\w+)?(?:[\s\x00]|$)|[-/])`)
	// notAPassword is narrower, for programs that are known to take one: a container's ports, the rest of a URL, or a long option.
	notAPassword = regexp.MustCompile(`^(?:[\d.:]+:\d+(?:/\w+)?(?:[\s\x00]|$)|//|--[a-z])`)
	// otherProgram matches a command line whose -p belongs to a program that sshpass runs, or follows a container's name.
	otherProgram = regexp.MustCompile(`^sshpass.*[\s\x00/](?:ssh|scp|sftp|rsync)[\s\x00]|^--name[\s\x00][\w-]+(?:[\s\x00]-\w+)+[\s\x00]*$`)
)

// shape is a pattern for one form of secret, with the conditions that avoid running it.
type shape struct {
	markers     []marker // every match contains one of these
	required    string   // every match also contains this
	re          *regexp.Regexp
	unless      *regexp.Regexp // rules out a match that begins like this
	notPassword *regexp.Regexp // for a command, replaces notAPassword
	field       bool           // no match contains white space, so only the fields with a marker are searched
}

// inField returns a shape whose matches lie within one field, which is a run of text without white space. pattern must
// have exactly one group.
func inField(triggers []marker, pattern string) shape {
	return shape{markers: triggers, re: regexp.MustCompile(pattern), field: true}
}

// marker is a literal text that must be present for a shape to match, with the set of its bytes.
type marker struct {
	text  string
	bytes byteSet
}

// markers returns a marker for each of the texts.
func markers(texts ...string) (out []marker) {
	for _, text := range texts {
		out = append(out, marker{text, bytesOf(text)})
	}
	return out
}

// matches returns the matches of s in text, like regexp.Regexp.FindAllStringSubmatchIndex. bytes must be bytesOf(text).
func (s *shape) matches(text string, bytes byteSet) [][]int {
	switch {
	case !s.hasMarker(text, bytes) || !strings.Contains(text, s.required):
		return nil
	case !s.field:
		return s.re.FindAllStringSubmatchIndex(text, -1)
	}
	var matches [][]int
	for from := 0; from < len(text); {
		field := beforeAny(text[from:], blanks)
		if s.hasMarker(field, bytes) {
			for _, m := range s.re.FindAllStringSubmatchIndex(field, -1) {
				matches = append(matches, []int{from + m[0], from + m[1], from + m[2], from + m[3]})
			}
		}
		from += len(field) + 1
	}
	return matches
}

// hasMarker reports whether text contains one of the markers of s. bytes must be a superset of bytesOf(text).
func (s *shape) hasMarker(text string, bytes byteSet) bool {
	for i := range s.markers {
		if b := &s.markers[i]; bytes.hasAll(b.bytes) && strings.Contains(text, b.text) {
			return true
		}
	}
	return false
}

// userPrefix matches what precedes the password in an option's value of the form user:password.
const userPrefix = `[\s\x00=]*["']?[^\s\x00:"'/]+:`

// inCommand returns a shape that matches a command line up to a password. programs is a pattern for the program's name,
// option is the literal option, and value is a pattern for the text between the option and the password.
func inCommand(option, programs, value string) shape {
	return shape{markers: markers(" "+option, "\x00"+option),
		re: regexp.MustCompile(`(?:^|[\s\x00;&|(/"'` + "`" + `])(?:` + programs +
			`)(?:[\s\x00][^|;&\n]*?)??[\s\x00]` + option + value)}
}

// separators contains at least one character of every shape, every command, and every delimiter between a
// name and its value. Most logged values have none of them, and every request logs several values.
var separators = bytesOf(blanks + "@:=,%>(\"'")

// The bytes that a text needs in order to contain an option, a URL and a query parameter.
var dash, scheme, parameters = bytesOf("-"), bytesOf("://"), bytesOf("?&")

// findByShape returns the spans of the secrets that tokens, shapes and commands match. bytes must be bytesOf(text).
func findByShape(text string, bytes byteSet) (secrets []span) {
	if len(text) < len("eyJa.b.") { // the shortest possible match
		return nil
	}
	collect := func(shapes []shape) {
		for i := range shapes {
			for _, m := range shapes[i].matches(text, bytes) {
				if unless := shapes[i].unless; unless != nil && unless.MatchString(text[m[0]:]) {
					continue
				}
				// The bounds of the groups follow those of the whole match. A group that has not matched has -1.
				for i := 2; i < len(m); i += 2 {
					if m[i] >= 0 {
						secrets = append(secrets, span{m[i], m[i+1]})
					}
				}
			}
		}
	}
	collect(tokens)
	if !bytes.hasAny(separators) {
		return secrets
	}
	collect(shapes)
	hasOption := bytes.hasAll(dash) && (strings.Contains(text, " -") || strings.Contains(text, "\x00-") || strings.Contains(text, "--"))
	if !hasOption {
		return secrets
	}
	s := scanner{text: text}
	for i := range commands {
		covered := 0 // the end of the last value; reading the values inside that one would take quadratic time
		for _, m := range commands[i].matches(text, bytes) {
			from := m[1]
			if from == len(text) || text[from] == ' ' || text[from] == 0 || commands[i].isFalsePositive(text, m) {
				continue
			}
			if from >= covered {
				value := s.valueAt(from, endsAtBlank)
				secrets, covered = append(secrets, value), value.to
			} else if quote := quoteAt(text, from); quote != "" { // an apostrophe in the last value has been paired with this quote
				from += len(quote)
				secrets = append(secrets, span{from, max(from, closingQuote(text, from, quote))})
			}
		}
	}
	return secrets
}

// isFalsePositive reports whether the text after a match of one of the commands is not a password after all, but a port
// or a path, for example.
func (s *shape) isFalsePositive(text string, match []int) bool {
	line, value := text[max(0, match[0]-len("--name")):match[1]], text[match[1]:]
	line = line[max(0, strings.LastIndex(line, "sshpass")):] // if sshpass runs sshpass, only the last one counts
	return cmp.Or(s.notPassword, notAPassword).MatchString(value) || (portOrPath.MatchString(value) && otherProgram.MatchString(line))
}

// findInURLs returns the spans of user:password and of signatures in all URLs in text, which may be the tail of a URL,
// a list, a command or a message. bytes must be bytesOf(text).
func findInURLs(text string, bytes byteSet) (secrets []span) {
	lastAt := 0 // credentials end with an @, so there are none between this index and stop
	// i is the position after the latest "://", and stop is the next character that cannot be part of a URL.
	for i, stop := 0, 0; bytes.hasAll(scheme); {
		at := strings.Index(text[i:], "://")
		if at < 0 {
			break
		}
		i += at + len("://")
		if stop < i { // all URLs in a list have the same stop
			stop = i + len(beforeAny(text[i:], " \t\r\n\x00\"'<>`"))
			lastAt = i + strings.LastIndexByte(text[i:stop], '@')
		}
		if lastAt < i {
			continue
		}
		if end := userinfoLen(text[i:stop]); end > 0 {
			secrets = append(secrets, span{i, i + end})
			i += end
		}
	}
	if bytes.hasAny(parameters) {
		secrets = append(secrets, findInParameters(text)...)
	}
	return secrets
}

// findInParameters finds the values of the query parameters that signature matches.
func findInParameters(text string) (secrets []span) {
	s, start := scanner{text: text}, -1
	covered := 0 // the end of the last value; reading the values inside that one would take quadratic time
	for i := range len(text) {
		switch text[i] {
		case '?', '&':
			start = i
		case '=':
			if start >= covered && signature.MatchString(text[start:i+1]) {
				value := s.valueAt(i+1, endsInURL)
				secrets, covered = append(secrets, value), value.to
			}
			start = -1
		}
	}
	return secrets
}

// userinfoLen returns the length of the credentials before the @ in rest, which is a URL after its "://". It returns 0
// if there are none, or only a user name that doesn't look like a token. It also handles passwords that should have
// been percent-encoded, such as pa/ss.
func userinfoLen(rest string) int {
	host := beforeAny(rest, "/?#")
	if at := strings.LastIndexByte(host, '@'); at >= 0 {
		if strings.Contains(host[:at], ":") || strings.Contains(strings.ToUpper(host[:at]), "%3A") || tokenAsUser.MatchString(host[:at]) {
			return at
		}
		return 0
	}
	// The authority has no @. If its colon belongs to neither an IPv6 address nor a port, a password has ended it
	// early.
	colon := strings.IndexByte(host, ':')
	if colon < 0 || host[0] == '[' || portSuffix.MatchString(rest[colon+1:]) {
		return 0
	}
	return max(0, strings.IndexByte(rest, '@'))
}

// beforeAny returns text up to the first of chars, or all of text if it has none.
func beforeAny(text, chars string) string {
	if end := strings.IndexAny(text, chars); end >= 0 {
		return text[:end]
	}
	return text
}

// blanks is the same as [\s\x00].
const blanks = " \t\n\f\r\x00"
