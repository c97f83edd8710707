package redact

import (
	"cmp"
	"regexp"
	"strings"
)

var (
	// signature matches query parameters that grant access to anyone who has them, as in pre-signed
	// links (S3, GCS, Azure).
	signature = regexp.MustCompile(`(?i)^(?:[?&]|&amp;)(?:sig|key|auth|[\w.-]*(?:signature|credential|secret|passw|token|api[_-]?key|access[._-]?key)[\w.-]*)=`)
	// port matches what may follow a host.
	port = regexp.MustCompile(`^\d*(?:[/?#,\s"'\x00]|$)`)
	// tokenAsUser matches a token that is used as the user name in a URL.
	tokenAsUser = regexp.MustCompile(`^\w*\d[\w-]{19,}$|^[\w-]{19,}\d\w*$`)
	// tokens and shapes recognize secrets by their form; the capture group is the secret. For speed, a
	// pattern only runs on texts that contain one of its markers (see begin). A token can be the whole text.
	tokens = []shape{
		inField(begin("eyJ"), `\b(eyJ[\w-]+\.[\w-]+\.[\w-]*)`),
		inField(begin("AKIA", "ASIA"), `\b((?:AKIA|ASIA)[A-Z0-9]{16})\b`),
		inField(begin("ghp_", "gho_", "ghs_", "ghu_", "github_pat_", "glpat-", "xox", "AIza", "hvs.", "token_"),
			`\b(gh[opsu]_\w{16,}|github_pat_\w{16,}|glpat-[\w-]{16,}|xox[a-z]-[\w-]{10,}|AIza[\w-]{30,}|hvs\.\w{16,}|token_[A-Z2-7]{16,})`),
	}
	// shapes always contain a separator. The first is user:password@host:port, often written without a
	// scheme.
	shapes = []shape{
		inField(begin("@"), `(?:^|[\s\x00="'])[\w.-]+:([^\s\x00:@/"']+)@[\w.-]+:\d{2,5}\b`),
		{begins: begin("orization", "ORIZATION"), re: regexp.MustCompile(`(?i)\bauthorization\b[\])"'\\]*\s*(?:[:=,]|->)[\s\x00\\"']*(?:(?:basic|bearer|negotiate|digest|token|api-?key|ntlm)[\s\x00\\]+([^\s\x00"'\\,;]+)|([\w.~+/=-]{16,}))`)},
		// Written exactly like a header, it may have any scheme or none.
		{begins: begin("Authorization"), unless: verdict,
			re: regexp.MustCompile(`\bAuthorization["'\\]*:[ "'\\]*(?:(?:Basic|Bearer)\x00|[A-Za-z-]+[ \\]+)?([^\s\x00"'\\,;]+)`)},
		{begins: begin("earer", "EARER"), re: regexp.MustCompile(`(?i)\bbearer\s+([\w.~+/=-]{16,})`)},
		inField(begin("%40"), `(?i)%3A%2F%2F[^\s\x00%&]+%3A([^\s\x00&]+?)%40`), // a URL in a URL
		{begins: begin("sqlplus", "jdbc:oracle"), re: regexp.MustCompile(`(?:\bjdbc:oracle:\w+:|\bsqlplus[\s\x00]+(?:-\S+[\s\x00]+)*)[^\s\x00/@:]+/([^\s\x00@]+)@`)},
		{begins: begin("dentified", "DENTIFIED"), re: regexp.MustCompile(`(?i)\bidentified[\s\x00]+by[\s\x00]+(?:password[\s\x00]+)?(?:"([^"]+)|'([^']+))`)},
		{begins: begin("login"), also: "password", re: regexp.MustCompile(`\blogin[\s\x00]+[^\s\x00]+[\s\x00]+password[\s\x00]+([^\s\x00]+)`)}, // .netrc
		{begins: begin("echo"), also: "|", re: regexp.MustCompile(`\becho[\s\x00]+(?:-n[\s\x00]+)?([^\s\x00|]+)[\s\x00]*\|[^|]*(?:-stdin\b|\bkinit\b|\bsudo -S)`)},
		{begins: begin("aws_"), re: regexp.MustCompile(`\baws_s(?:ecret_access_key|ession_token)[\s\x00]+([^\s\x00=:]+)`)},
		{begins: begin("PRIVATE KEY"), re: regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----(.*?)(?:-----END|$)`)},
	}
	// verdict matches a sentence that begins like a header, such as "Authorization: access denied".
	verdict = regexp.MustCompile(`^Authorization: (?i:(?:[a-z]+ )?` +
		`(?:denied|failed|refused|missing|required|invalid|is|not))\.?(?:[\s\x00,]|$)`)
	// commands match a command line up to the password, for programs in which an option such as -p takes one.
	commands = []shape{
		inCommand("-p", `mysql\w*|mariadb[\w-]*`, ``),
		inCommand("-p", `sshpass`, `[\s\x00=]*`),
		inCommand("-p", `mongo\w*|cqlsh|beeline|(?:docker|podman|helm registry)[\s\x00]login`, `[\s\x00=]*`),
		inCommand("-a", `redis-cli`, `[\s\x00]*`),
		inCommand("-w", `ldap\w+|beeline`, `[\s\x00]*`),
		inCommand("-P", `sqlcmd|bcp|isql|unzip|zip`, `[\s\x00]*`),
		inCommand("-u", `curl|wget|https?`, userOf),
		inCommand("-U", `curl`, userOf),
		inCommand("-a", `https?`, userOf),
		inCommand("--user", `curl`, userOf),
		inCommand("--proxy-user", `curl`, userOf),
		inCommand("-U", `smbclient`, `[\s\x00]*[^\s\x00%]+%`),
		{begins: begin("-auth", "-credentials", "-login"), re: regexp.MustCompile(`--(?:[\w-]+-)?(?:auth|credentials|login)` + userOf)},
		{begins: begin(" -p", "\x00-p"), other: notAfterP,
			re: regexp.MustCompile(`(?:^|[\s\x00])(?:-u|-U|--user|--username)[\s\x00=]+[^\s\x00-][^\s\x00]*[\s\x00]+-p[\s\x00]+`)},
	}
	// notAfterP matches what -p takes in other commands: ports and paths.
	notAfterP = regexp.MustCompile(`^(?:[\d.:]+(?:/\w+)?(?:[\s\x00]|$)|[-/])`)
	// notAPassword is narrower, for programs that are known to take one: a container's ports, the rest of a URL, or a long option.
	notAPassword = regexp.MustCompile(`^(?:[\d.:]+:\d+(?:/\w+)?(?:[\s\x00]|$)|//|--[a-z])`)
	// otherProgram matches a command line whose -p belongs to a program that sshpass runs, or follows a container's name.
	otherProgram = regexp.MustCompile(`^sshpass.*[\s\x00/](?:ssh|scp|sftp|rsync)[\s\x00]|^--name[\s\x00][\w-]+(?:[\s\x00]-\w+)+[\s\x00]*$`)
)

type shape struct {
	begins []beginning
	also   string // every match contains this too
	re     *regexp.Regexp
	unless *regexp.Regexp // rules out a match that begins like this
	other  *regexp.Regexp // for a command, replaces notAPassword
	field  bool           // no match contains white space, so only the fields with a marker are searched
}

// inField returns a shape that lies within a field. The pattern has one group.
func inField(begins []beginning, pattern string) shape {
	return shape{begins: begins, re: regexp.MustCompile(pattern), field: true}
}

type beginning struct {
	text  string
	bytes byteSet
}

func begin(texts ...string) (out []beginning) {
	for _, text := range texts {
		out = append(out, beginning{text, bytesOf(text)})
	}
	return out
}

// in returns the indexes of the matches in a text and of their groups. bytes must be bytesOf(text).
func (s *shape) in(text string, bytes byteSet) [][]int {
	switch {
	case !s.marked(text, bytes) || !strings.Contains(text, s.also):
		return nil
	case !s.field:
		return s.re.FindAllStringSubmatchIndex(text, -1)
	}
	var matches [][]int
	for from := 0; from < len(text); {
		field := text[from:]
		if end := strings.IndexAny(field, blanks); end >= 0 {
			field = field[:end]
		}
		if s.marked(field, bytes) {
			for _, m := range s.re.FindAllStringSubmatchIndex(field, -1) {
				matches = append(matches, []int{from + m[0], from + m[1], from + m[2], from + m[3]})
			}
		}
		from += len(field) + 1
	}
	return matches
}

// marked reports whether a text contains a marker. bytes must include those of the text.
func (s *shape) marked(text string, bytes byteSet) bool {
	for i := range s.begins {
		if b := &s.begins[i]; bytes.hasAll(b.bytes) && strings.Contains(text, b.text) {
			return true
		}
	}
	return false
}

// userOf matches the user in user:password.
const userOf = `[\s\x00=]*["']?[^\s\x00:"'/]+:`

// inCommand matches a program with an option, up to the option's value.
func inCommand(option, programs, value string) shape {
	return shape{begins: begin(" "+option, "\x00"+option), re: regexp.MustCompile(`(?:^|[\s\x00;&|(/"'` + "`" + `])(?:` + programs + `)(?:[\s\x00][^|;&\n]*?)??[\s\x00]` + option + value)}
}

// separators contains at least one character of every shape, every command, and every delimiter between a
// name and its value. Most logged values have none of them, and every request logs several values.
var separators = bytesOf(blanks + "@:=,%>(\"'")

var dash, scheme, parameters = bytesOf("-"), bytesOf("://"), bytesOf("?&")

// byShape finds secrets that can be recognized without a name. bytes must be bytesOf(text).
func byShape(text string, bytes byteSet) (secrets []span) {
	if len(text) < len("eyJa.b.") { // the shortest possible match
		return nil
	}
	groups := func(shapes []shape) {
		for i := range shapes {
			for _, m := range shapes[i].in(text, bytes) {
				if unless := shapes[i].unless; unless != nil && unless.MatchString(text[m[0]:]) {
					continue
				}
				for i := 2; i < len(m); i += 2 {
					if m[i] >= 0 {
						secrets = append(secrets, span{m[i], m[i+1]})
					}
				}
			}
		}
	}
	groups(tokens)
	if !bytes.hasAny(separators) {
		return secrets
	}
	groups(shapes)
	if !bytes.hasAll(dash) || !strings.Contains(text, " -") && !strings.Contains(text, "\x00-") && !strings.Contains(text, "--") {
		return secrets // without an option
	}
	s := scan{text: text}
	for i := range commands {
		for _, m := range commands[i].in(text, bytes) {
			if from := m[1]; from < len(text) && text[from] != ' ' && text[from] != 0 && !commands[i].takesOther(text, m) {
				secrets = append(secrets, s.valueAt(from, endsAtBlank))
			}
		}
	}
	return secrets
}

// takesOther reports whether what follows a command's match is no password after all.
func (s *shape) takesOther(text string, match []int) bool {
	line, value := text[max(0, match[0]-len("--name")):match[1]], text[match[1]:]
	line = line[max(0, strings.LastIndex(line, "sshpass")):] // one may run another
	return cmp.Or(s.other, notAPassword).MatchString(value) || (notAfterP.MatchString(value) && otherProgram.MatchString(line))
}

// inURLs finds user:password and signatures in all URLs in a text, which may be the tail of a URL, a list, a
// command or a message. bytes must be bytesOf(text).
func inURLs(text string, bytes byteSet) (secrets []span) {
	for i, stop := 0, 0; bytes.hasAll(scheme); {
		at := strings.Index(text[i:], "://")
		if at < 0 {
			break
		}
		i += at + len("://")
		if stop < i { // all URLs in a list have the same stop
			stop = len(text)
			if at := strings.IndexAny(text[i:], " \t\r\n\x00\"'<>`"); at >= 0 {
				stop = i + at
			}
		}
		if end := userEnd(text[i:stop]); end > 0 {
			secrets = append(secrets, span{i, i + end})
			i += end
		}
	}
	if bytes.hasAny(parameters) {
		secrets = append(secrets, inParameters(text)...)
	}
	return secrets
}

// inParameters finds the values of the query parameters that signature matches.
func inParameters(text string) (secrets []span) {
	s, start := scan{text: text}, -1
	for i := range len(text) {
		switch text[i] {
		case '?', '&':
			start = i
		case '=':
			if start >= 0 && signature.MatchString(text[start:i+1]) {
				secrets = append(secrets, s.valueAt(i+1, endsInURL))
			}
			start = -1
		}
	}
	return secrets
}

// userEnd returns the length of user:password in a URL without its scheme, or 0. It also handles passwords
// that should have been percent-encoded, such as pa/ss.
func userEnd(rest string) int {
	host := rest
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		host = rest[:end]
	}
	if at := strings.LastIndexByte(host, '@'); at >= 0 {
		if strings.Contains(host[:at], ":") || strings.Contains(strings.ToUpper(host[:at]), "%3A") || tokenAsUser.MatchString(host[:at]) {
			return at
		}
		return 0
	}
	colon := strings.IndexByte(host, ':')
	if colon < 0 || host[0] == '[' || port.MatchString(rest[colon+1:]) {
		return 0
	}
	return max(0, strings.IndexByte(rest, '@'))
}

// blanks is the same as [\s\x00].
const blanks = " \t\n\f\r\x00"

// byteSet is the set of ASCII characters in a text. Checking it is much faster than searching the text. Other
// bytes are mapped to ASCII characters, which can only cause unnecessary searches.
type byteSet [2]uint64

func bytesOf(text string) byteSet {
	var low, high uint64 // unlike an array, these stay in registers
	for i := range len(text) {
		upper := uint64(text[i] >> 6 & 1)
		low |= (upper ^ 1) << (text[i] & 63)
		high |= upper << (text[i] & 63)
	}
	return byteSet{low, high}
}

func (s byteSet) hasAll(of byteSet) bool { return of[0]&^s[0]|of[1]&^s[1] == 0 }

func (s byteSet) hasAny(of byteSet) bool { return s[0]&of[0]|s[1]&of[1] != 0 }
