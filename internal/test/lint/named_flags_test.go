package lint

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

// foreignFlags are those of other programs, where a page names them without their program, and words that only look like flags.
var foreignFlags = strings.Fields(`
	--agent_reregister_timeout --allocation_interval --authenticate_http_frameworks --authenticate_http_readonly
	--authenticate_http_readwrite --executor_environment_variables --executor_registration_timeout --filter_gpu_resources
	--docker_config --gc_delay --http_credentials --http_framework_authenticators --no-switch_user --recovery_timeout
	--add-opens --blarg --hostname --init --net --openai-key --password --no-password -count -javaagent -retry -retry-N`)

// foreignPrograms have flags that are not checked.
var foreignPrograms = strings.Fields(`.ci/run cp curl docker kubectl tar useradd`)

var (
	flagWord   = regexp.MustCompile(`^--?[a-z](?:[\w.-]*\w)?`)
	flagCell   = regexp.MustCompile("\n\\| (`-[^|]+)")
	flagInCell = regexp.MustCompile("[` ](--?\\w[\\w-]*)")
	usageFlag  = regexp.MustCompile(`\[(--[\w-]+)`)
	goFlag     = regexp.MustCompile(`\b(?:flag|set)\.[A-Z]\w+\((?:[&(][^,]+, )?"([a-z][\w.-]*)",`)
	helpEntry  = regexp.MustCompile(`(?m)^  ([a-z-]+)`)
	quotedText = regexp.MustCompile(`'[^']*'|"[^"]*"`)
	commandEnd = regexp.MustCompile(`[|;&()]| # `)
)

func TestFlagsThatTheManualNamesExist(t *testing.T) {
	r := openRepository(t)
	known := newKnownFlags(t, r)
	r.checkPages(t, "if it is not ours, add it to foreignFlags or foreignPrograms", known.missing)
	checkPlanted(t, known.missing, map[string]string{
		"`list --server h -q | curl --retry 3`, `submit a.py --day 1`, `-data-dir`": "",

		"add `--gone`":                "--gone",
		"add --gone.":                 "--gone",
		"`-gone`":                     "-gone",
		"`logs --json`":               "logs --json",
		"`status -q`":                 "status -q",
		"`cluster repair --server h`": "cluster repair --server",
		"`schedule set a -- --class A --keep-going`":    "schedule set --keep-going",
		"`./ledger cluster status -non-voter`":          "ledger cluster status -non-voter",
		"```\nbin/ha-dispatcher kill \\\n --stuck\n```": "kill --stuck",
	})
}

// knownFlags has the flags of each command, such as "cluster join" or "ledger cluster join". The empty command has all flags.
type knownFlags map[string][]string

func newKnownFlags(t *testing.T, r repository) knownFlags {
	t.Helper()
	k := knownFlags{"": slices.Clone(foreignFlags)}
	k.addReference(r.read(t, "docs/reference/commands.md"))
	k.add("submit", "--proxy-user", "--remote")          // hidden, because they are only refused
	k.add("submit", "--driver-cores", "--driver-memory") // aliases
	k.add("schedule update", "--driver-cores", "--driver-memory")
	k.add("schedule set", k["schedule update"]...)
	k.add("config check", k["serve"]...)
	for _, verb := range operatorHelp(t) {
		k.add("ledger cluster "+verb, operatorHelp(t, verb, "-h")...)
		k.add("ledger cluster "+verb, "-h")
	}
	eachGoFile(t, func(_ string, content []byte) {
		for line := range strings.Lines(string(content)) {
			if strings.Contains(line, "flag.") || strings.Contains(line, "set.") {
				for _, name := range captures(goFlag, line) {
					k.add("", "-"+name)
				}
			}
		}
	})
	return k
}

func (k knownFlags) add(command string, flags ...string) {
	k[command] = append(k[command], flags...)
	k[""] = append(k[""], flags...)
}

// addReference reads docs/reference/commands.md, which another test keeps equal to the help.
func (k knownFlags) addReference(page string) {
	_, unconnected, _ := strings.Cut(page, "All commands take these flags, except")
	unconnected, _, _ = strings.Cut(unconnected, "\n")
	for _, section := range strings.Split(page, "\n##")[1:] {
		command, _, _ := strings.Cut(strings.TrimLeft(section, "# "), "\n")
		k.add(command, "--help", "-h")
		for _, cell := range captures(flagCell, section) {
			k.add(command, captures(flagInCell, cell)...)
		}
		k.add(command, captures(usageFlag, section)...)
		if !strings.Contains(unconnected, "`"+command+"`") {
			k.add(command, k["Connection flags"]...)
		}
	}
}

// operatorHelp returns the commands or flags that the library's command line lists.
func operatorHelp(t *testing.T, args ...string) []string {
	t.Helper()
	var help strings.Builder
	cli := operator.CLI{Name: "ledger", Stdout: &help, Stderr: &help}
	cli.Run(t.Context(), args)
	return captures(helpEntry, help.String())
}

func (k knownFlags) missing(text string) (mistakes []string) {
	for _, line := range slices.Concat(codeSpans(text), codeLines(text)) {
		if !strings.Contains(line, "-") {
			continue
		}
		for _, command := range commandEnd.Split(quotedText.ReplaceAllString(line, "TEXT"), -1) {
			mistakes = append(mistakes, k.missingIn(strings.Fields(command))...)
		}
	}
	for line := range strings.Lines(codeSpan.ReplaceAllString(prose(text), "")) {
		words := slices.DeleteFunc(strings.Fields(line), func(word string) bool {
			return !strings.HasPrefix(word, "--") && !slices.Contains(foreignPrograms, word)
		})
		mistakes = append(mistakes, k.missingIn(words)...)
	}
	return mistakes
}

// missingIn checks the words of one command line, or of a part of one.
func (k knownFlags) missingIn(words []string) (mistakes []string) {
	command, start := k.commandOf(words)
	words = words[start:]
	for i, word := range words {
		if slices.Contains(foreignPrograms, word) || startsApplication(words, i) {
			break
		}
		flag := flagWord.FindString(strings.TrimPrefix(word, "["))
		// Most flags with one dash are those of Unix tools.
		checked := command != "" || strings.HasPrefix(flag, "--") || (i == 0 && len(flag) > 2) || path.Base(words[0]) == "ledger"
		if flag != "" && checked && !k.accepts(command, flag) {
			mistakes = append(mistakes, strings.TrimSpace(command+" "+flag))
		}
	}
	return mistakes
}

// startsApplication reports whether the words after words[i] are arguments of the reader's application.
func startsApplication(words []string, i int) bool {
	if i > 0 && slices.Contains([]string{"--jars", "--py-files", "--files", "--resource"}, words[i-1]) {
		return false
	}
	return words[i] == "--arg" || path.Ext(words[i]) == ".py" || path.Ext(words[i]) == ".jar"
}

// accepts allows for the commands that ha-dispatcher and the library both have, such as status.
func (k knownFlags) accepts(command, flag string) bool {
	inLibrary := "ledger cluster " + strings.TrimPrefix(command, "cluster ")
	return slices.Contains(k[command], flag) || slices.Contains(k[inLibrary], flag)
}

// commandOf returns the command that the words run and where it starts, or "" if that cannot be told.
func (k knownFlags) commandOf(words []string) (string, int) {
	for i, word := range words {
		name := path.Base(word)
		startsCommand := i == 0 || name == "ledger" || path.Base(words[i-1]) == "ha-dispatcher"
		if !startsCommand || name == "spark" { // spark passes flags on
			continue
		}
		for end := min(i+3, len(words)); end > i; end-- {
			command := strings.TrimSpace(name + " " + strings.Join(words[i+1:end], " "))
			if k[command] != nil {
				return command, i
			}
		}
	}
	return "", 0
}
