package dispatcher

import (
	"bytes"
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// runVariables tell a scheduled run which time it is for. The run gets them in its environment, and in place of each
// placeholder {{NAME}} in its submission. The stored submission keeps the placeholders, so that all runs share it, and
// Service.Description expands them. No value is empty or has a character that a shell interprets, so none needs
// quoting.
type runVariables map[string]string

// newRunVariables returns the variables for the run at the time at of the schedule name. previous is the scheduled time
// before at.
func newRunVariables(name string, at, previous time.Time) runVariables {
	return runVariables{
		"HA_DISPATCHER_SCHEDULE":                name,
		"HA_DISPATCHER_SCHEDULED_TIME":          at.Format(time.RFC3339),
		"HA_DISPATCHER_SCHEDULED_DATE":          at.Format(time.DateOnly),
		"HA_DISPATCHER_PREVIOUS_SCHEDULED_TIME": previous.Format(time.RFC3339),
		"HA_DISPATCHER_PREVIOUS_SCHEDULED_DATE": previous.Format(time.DateOnly),
	}
}

var (
	// runPlaceholder matches the placeholder of any of the runVariables.
	runPlaceholder = regexp.MustCompile(`\{\{HA_DISPATCHER_(SCHEDULE|(PREVIOUS_)?SCHEDULED_(TIME|DATE))\}\}`)
	// timeVariable matches the name of any of the runVariables that have a time, as a placeholder or not.
	timeVariable = regexp.MustCompile(`HA_DISPATCHER_(PREVIOUS_)?SCHEDULED_(TIME|DATE)`)
	// nearRunPlaceholder also matches what was probably meant to be such a placeholder, for warnings.
	nearRunPlaceholder = regexp.MustCompile(`(?i)\{\{ *(HA.?DISPATCHER|(PREVIOUS_)?SCHEDULED_)[\w-]{0,60} *\}\}`)
)

// hasRunPlaceholders reports whether an encoded submission refers to the variables of a run.
func hasRunPlaceholders(spec []byte) bool {
	return bytes.Contains(spec, []byte("{{HA_DISPATCHER_")) && runPlaceholder.Match(spec)
}

// variablesOf returns the variables of a run, with times in the schedule's zone. They depend on the expression that the
// run was submitted with, so all its attempts get the same values. If there is no usable expression, the times are in
// UTC, and the previous time is the run's own.
func (s *Service) variablesOf(run fsm.Run) runVariables {
	if run.Cron == "" { // an earlier release has submitted the run, so use the current expression
		if current, found := s.state.View().Schedule(run.Schedule); found {
			run.Cron, run.Timezone = current.Cron, current.Timezone
		}
	}
	at := time.UnixMilli(run.TimeMs).Truncate(time.Second).UTC()
	times, err := schedule.Parse(run.Cron, run.Timezone)
	if err != nil {
		return newRunVariables(run.Schedule, at, at)
	}
	return newRunVariables(run.Schedule, at.In(times.Zone()), cmp.Or(times.Before(at), at).In(times.Zone()))
}

// expand replaces the placeholders in text.
func (v runVariables) expand(text string) string {
	return runPlaceholder.ReplaceAllStringFunc(text, func(p string) string { return v[strings.Trim(p, "{}")] })
}

// expandIn replaces the placeholders in d. It modifies d and its slices, so d must not be shared yet.
func (v runVariables) expandIn(d *launch.Description) {
	for _, text := range []*string{&d.Name, &d.AppResource, &d.MainClass, &d.Command, &d.Constraints} {
		*text = v.expand(*text)
	}
	for i, arg := range d.Args {
		d.Args[i] = v.expand(arg)
	}
	for _, pairs := range [][]launch.KV{d.Properties, d.Environment} {
		for i, p := range pairs {
			pairs[i].Value = v.expand(p.Value)
		}
	}
}

// addedTo returns a sorted copy of environment with the variables, which override any of the same name.
func (v runVariables) addedTo(environment []launch.KV) []launch.KV {
	all := launch.AsMap(environment)
	maps.Copy(all, v)
	return sortedPairs(all)
}

// describeRuns is launch.Describe for the submission of the schedule name. It validates what a run will get, by
// expanding the placeholders for an example, but returns a description that still has them. It also warns about up to
// ten misspelt placeholders.
func (s *Service) describeRuns(name string, sub launch.Submission) (*launch.Description, []launch.Warning, error) {
	// Any time will do as the example, provided that it has a zone offset, which makes the values as long as they get.
	longest := time.Date(2026, 11, 1, 2, 0, 0, 0, time.FixedZone("", 3600))
	variables := newRunVariables(name, longest, longest)
	const maxMisspelt = 10 // how many unknown placeholders get a warning
	var misspelt []launch.Warning
	seen := map[string]bool{}
	example := mapTexts(sub, func(key, text string) string {
		for _, p := range nearRunPlaceholder.FindAllString(text, -1) {
			key := key
			if key == launch.KeyAppName && strings.Contains(sub.Properties[launch.KeyCommand], p) { // the default name is the command
				key = launch.KeyCommand
			}
			switch {
			case runPlaceholder.MatchString(p):
			case !seen[p] && len(seen) < maxMisspelt && text != "{{"+launch.DriverSecretVariable+"}}":
				seen[p] = true
				misspelt = append(misspelt, launch.Warning{Key: key, Text: p + " is not a known placeholder; scheduled runs support {{" +
					strings.Join(slices.Sorted(maps.Keys(variables)), "}}, {{") + "}}"})
			}
		}
		return variables.expand(text)
	})
	maps.Copy(example.Environment, variables)
	checked, exampleWarnings, err := launch.Describe(s.cfg.Launch, example)
	if err != nil {
		return nil, nil, err
	}
	d, warnings, err := launch.Describe(s.cfg.Launch, sub)
	// The example is valid, so only the placeholders are not, as in the name of an image. Use the example's description
	// with the original texts.
	if err != nil && checked.MainClass == example.MainClass {
		d, warnings, err = withTextsOf(sub, *checked), exampleWarnings, nil
	}
	return d, append(warnings, misspelt...), err
}

// mapTexts returns a copy of a submission in which each text that may have placeholders is replaced by the result of f.
// key is the text's property or field. The texts are visited in a fixed order.
func mapTexts(sub launch.Submission, f func(key, text string) string) launch.Submission {
	out := sub
	out.AppResource = f("appResource", sub.AppResource)
	out.MainClass = f("mainClass", sub.MainClass)
	out.Args, out.Properties, out.Environment = nil, map[string]string{}, map[string]string{}
	for _, arg := range sub.Args {
		out.Args = append(out.Args, f("appArgs", arg))
	}
	for _, p := range sortedPairs(sub.Properties) {
		out.Properties[p.Key] = f(p.Key, p.Value)
	}
	for _, p := range sortedPairs(sub.Environment) {
		out.Environment[p.Key] = f("environmentVariables", p.Value)
	}
	return out
}

// withTextsOf returns a copy of d in which the texts that may have placeholders are those of sub.
func withTextsOf(sub launch.Submission, d launch.Description) *launch.Description {
	d.Name = cmp.Or(sub.Properties[launch.KeyAppName], sub.MainClass, d.Name)
	d.AppResource, d.MainClass, d.Args = sub.AppResource, sub.MainClass, slices.Clone(sub.Args)
	d.Properties, d.Environment = sortedPairs(sub.Properties), sortedPairs(sub.Environment)
	d.Command, d.Constraints = sub.Properties[launch.KeyCommand], sub.Properties[sparkconf.DriverConstraints.Name]
	return &d
}
