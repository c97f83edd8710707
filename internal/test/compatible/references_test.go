package compatible

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// These tests compare the reference pages of the release with today's. `make compatible` also runs the tests that keep
// today's pages equal to the code.

func TestRealCompatibleCommands(t *testing.T) {
	const page = "docs/reference/commands.md"
	compare(t, "command", commands(lastRelease(t).read(t, page)), commands(today(t).read(t, page)),
		"submit --follow", "submit -f", "submit --json", "list ls", "list connects", "connection --server", "$HA_DISPATCHER_SERVERS")
}

var (
	flagRow      = regexp.MustCompile("(?m)^\\| `(?:(-\\w), )?(--[\\w-]+) ?([^`]*)` \\| (.*) \\|$")
	flagInUsage  = regexp.MustCompile(`\[(--[\w-]+) ?(\w*)\]`)
	otherName    = regexp.MustCompile("also `(--[\\w-]+)`")
	aliasLine    = regexp.MustCompile(`(?m)^Also called (.*)`)
	plainDefault = regexp.MustCompile(`\(default ("[^"]*"|\S+)\)$`)
	variable     = regexp.MustCompile(`\$[A-Z_]+`)
	codeSpan     = regexp.MustCompile("`([^`]+)`")
)

// commands reads docs/reference/commands.md. A flag has its type, and its default unless a sentence describes that.
func commands(page string) surface {
	s := surface{}
	_, unconnected, _ := strings.Cut(page, "All commands take these flags, except")
	unconnected, _, _ = strings.Cut(unconnected, "\n")
	for _, section := range strings.Split(page, "\n##")[1:] {
		command, _, _ := strings.Cut(strings.TrimLeft(section, "# "), "\n")
		command = strings.Replace(command, "Connection flags", "connection", 1)
		s[command] = ""
		if !strings.Contains(unconnected, "`"+command+"`") {
			s[command+" connects"] = ""
		}
		for _, flag := range flagInUsage.FindAllStringSubmatch(section, -1) {
			s[command+" "+flag[1]] = flag[2]
		}
		for _, alias := range captures(codeSpan, strings.Join(captures(aliasLine, section), "")) {
			s[command+" "+alias] = ""
		}
		for _, row := range flagRow.FindAllStringSubmatch(section, -1) {
			short, flag := row[1], command+" "+row[2]
			value, meaning := row[3], row[4]
			s[flag] = strings.TrimSpace(value + " " + plainDefault.FindString(meaning))
			if strings.Contains(meaning, "without a value") {
				s[flag+" without a value"] = ""
			}
			for _, name := range append(captures(otherName, meaning), strings.Fields(short)...) {
				s[command+" "+name] = ""
			}
		}
	}
	for _, name := range variable.FindAllString(page, -1) {
		s[name] = ""
	}
	return s
}

func TestRealCompatibleProperties(t *testing.T) {
	release := lastRelease(t)
	before := release.properties(t)
	shown := release.words(t, `spark(\.\w+)+\.?`)
	for name := range before {
		if key, _, _ := strings.Cut(name, " "); !shown[key] {
			delete(before, name)
		}
	}
	compare(t, "property", before, today(t).properties(t), "spark.mesos.maxDrivers", "spark.shuffle.service.port")
}

var (
	declaration = regexp.MustCompile(`\bKey\{\s*Name: "(spark\.[\w.]+)"(?:.*\bDefault: "([^"]*)")?`)
	propertyRow = regexp.MustCompile("(?m)^\\| `(spark\\.[\\w.]+)` \\| (.*?) \\| (.*?) \\|")
)

// properties returns all declared properties, because the reference has only those of spark.mesos.
func (r tree) properties(t *testing.T) surface {
	s := properties(r.read(t, "docs/reference/configuration.md"))
	for name, source := range r.files(t, ".", ".go") {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		for _, match := range declaration.FindAllStringSubmatch(source, -1) {
			if _, listed := s[match[1]]; !listed {
				s[match[1]] = match[2]
			}
		}
	}
	return s
}

// properties reads docs/reference/configuration.md. A choice may gain values.
func properties(page string) surface {
	s := surface{}
	page, _, _ = strings.Cut(page, "\n## Replaced keys")
	for _, row := range propertyRow.FindAllStringSubmatch(page, -1) {
		name, kind := row[1], row[2]
		if choices := strings.Split(kind, ` \| `); len(choices) > 1 {
			kind = "choice"
			for _, choice := range choices {
				s[name+" "+choice] = ""
			}
		}
		s[name] = strings.TrimSpace(kind + " " + row[3])
	}
	return s
}

func TestRealCompatibleMetrics(t *testing.T) {
	const page = "docs/reference/metrics.md"
	compare(t, "metric", metrics(lastRelease(t).read(t, page)), metrics(today(t).read(t, page)), "ha_dispatcher_waiting_drivers")
}

var metricRow = regexp.MustCompile("(?m)^\\| `(ha_dispatcher_\\w+)` \\| (\\w+) \\|([^|]*)\\|")

// metrics reads docs/reference/metrics.md. A new label is a break too, because queries match series by all their labels.
func metrics(page string) surface {
	s := surface{}
	for _, row := range metricRow.FindAllStringSubmatch(page, -1) {
		s[row[1]] = fmt.Sprint(row[2], " ", captures(codeSpan, row[3]))
	}
	return s
}

func TestRealCompatibleRoutes(t *testing.T) {
	const document = "docs/openapi.yaml"
	release, now := lastRelease(t), today(t)
	cmd := now.command(t, ".", "go", "run", "-modfile=tools/compatible/go.mod", "-ldflags=-s -w", "github.com/oasdiff/oasdiff",
		"breaking", "--format=json", "--severity-levels=tools/compatible/severity.txt", release.path(document), document)
	cmd.Env = append(cmd.Env, "GOWORK=off")
	out, err := output(cmd)
	assert.NoError(t, err)
	var changes []struct {
		Operation, Path, Text string
		Level                 int
	}
	assert.NoError(t, json.Unmarshal([]byte(out), &changes))
	const levelOfErrors = 3
	found := map[string]string{}
	for _, c := range changes {
		if c.Level == levelOfErrors {
			found[strings.TrimSpace(c.Operation+" "+c.Path+": "+c.Text)] = "The HTTP API has changed"
		}
	}
	released.Accept(t, "route", found)
}

func TestOnlyWhatAProgramCouldNoticeInAReferenceIsABreak(t *testing.T) {
	const (
		command = "\n## list\n\nAlso called `ls`.\n\n| `-n, --limit int` | how many; without a value: all (default 100) |\n"
		key     = "| `spark.mesos.a` | on \\| off | `on` | 1.0 | dispatcher | what it does |\n"
		metric  = "| `ha_dispatcher_runs` | gauge | `schedule` | The runs. |\n"
	)
	for _, c := range []struct {
		read           func(string) surface
		page, old, new string
		want           string
	}{
		{commands, command, "how many", "the number of rows", ""},
		{commands, command, "`ls`", "`ls` or `ps`", ""},
		{commands, command, "`ls`", "`ps`", "list ls"},
		{commands, command, "## list", "## show", "list"},
		{commands, command, "--limit", "--max", "list --limit"},
		{commands, command, "-n, ", "", "list -n"},
		{commands, command, "100", "10", "list --limit"},
		{commands, command, "; without a value: all", "", "list --limit without a value"},
		{properties, key, "what it does", "its meaning", ""},
		{properties, key, "off", "off \\| auto", ""},
		{properties, key, "off", "auto", "spark.mesos.a off"},
		{properties, key, "`on`", "`off`", "spark.mesos.a"},
		{properties, key, "| `spark", "\n## Replaced keys\n| `spark", "spark.mesos.a"},
		{metrics, metric, "The runs", "All runs", ""},
		{metrics, metric, "gauge", "counter", "ha_dispatcher_runs"},
		{metrics, metric, "`schedule`", "`queue`, `schedule`", "ha_dispatcher_runs"},
	} {
		assertBreaks(t, c.old+" replaced by "+c.new, c.read(c.page), c.read(strings.Replace(c.page, c.old, c.new, 1)), c.want)
	}
}
