package dispatcher

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// redactionMark matches redact.Mark, even after a shell or a URL encoder has escaped it.
var redactionMark = regexp.MustCompile(`(?i)(?:\*|%2A)\\?(?:\(|%28)redacted\\?(?:\)|%29)`)

// submissionOf returns the submission that a description was made from.
func submissionOf(d *launch.Description) launch.Submission {
	return launch.Submission{
		AppResource: d.AppResource, MainClass: d.MainClass, Args: d.Args, ClientSparkVersion: d.ClientSparkVersion,
		Properties: launch.AsMap(d.Properties), Environment: launch.AsMap(d.Environment),
	}
}

// textsOf returns a description with only the texts of a submission, which need not be valid.
func textsOf(sub launch.Submission) *launch.Description {
	return &launch.Description{
		AppResource: sub.AppResource, Args: sub.Args, Properties: sortedPairs(sub.Properties), Environment: sortedPairs(sub.Environment),
		Command: sparkconf.DriverCommand.Get(sparkconf.View(sub.Properties)),
	}
}

// redacted returns a submission as the API shows it, but with its real keys.
func redacted(pattern *regexp.Regexp, sub launch.Submission) launch.Submission {
	d := textsOf(sub)
	shown := d.Display(pattern)
	for i, p := range d.Properties {
		shown.Properties[i].Key = p.Key
	}
	for i, p := range d.Environment {
		shown.Environment[i].Key = p.Key
	}
	sub.ClientSparkVersion = d.WithoutSecrets(pattern, sub.ClientSparkVersion)
	sub.AppResource, sub.MainClass, sub.Args = shown.AppResource, query.Redact(d.WithoutSecrets(pattern, sub.MainClass)), shown.Args
	sub.Properties, sub.Environment = launch.AsMap(shown.Properties), launch.AsMap(shown.Environment)
	return sub
}

// eachText visits the texts of a submission in a fixed order, with the names of their fields.
func eachText(sub launch.Submission, visit func(field, text string)) {
	visit("appResource", sub.AppResource)
	visit("mainClass", sub.MainClass)
	visit("clientSparkVersion", sub.ClientSparkVersion)
	for i, arg := range sub.Args {
		visit(fmt.Sprintf("appArgs[%d]", i), arg)
	}
	for _, key := range slices.Sorted(maps.Keys(sub.Properties)) {
		visit("sparkProperties."+key, sub.Properties[key])
	}
	for _, key := range slices.Sorted(maps.Keys(sub.Environment)) {
		visit("environmentVariables."+key, sub.Environment[key])
	}
}

func textsByField(sub launch.Submission) map[string]string {
	texts := map[string]string{}
	eachText(sub, func(field, text string) { texts[field] = text })
	return texts
}

// withStoredSecrets replaces each redacted text of a submission with the stored text that it stands for. That is
// certain only if the text is exactly as the API shows it, so anything else is an *launch.InvalidError: a password
// must not follow an edited URL to another host. So is a secret that would no longer be redacted in its new place.
func withStoredSecrets(pattern *regexp.Regexp, given, stored launch.Submission) (launch.Submission, error) {
	shown, named := shownFields(pattern, stored), given
	named.Properties = withStoredKeys("sparkProperties.", given.Properties, shown)
	named.Environment = withStoredKeys("environmentVariables.", given.Environment, shown)
	out, err := withStoredValues(pattern, named, stored)
	if err != nil {
		if invalid, ok := errors.AsType[*launch.InvalidError](err); ok {
			invalid.Key = cmp.Or(shown[invalid.Key], invalid.Key)
		}
		return given, err
	}
	restored := map[string]bool{}
	for field, now := range shownFields(pattern, out) {
		restored[now] = restored[now] || shown[field] == now
	}
	after := textsByField(out)
	for _, field := range slices.Sorted(maps.Keys(textsByField(given))) {
		if _, left := after[field]; redactionMark.MatchString(field) && (left || !restored[field]) {
			return given, &launch.InvalidError{Key: field, Reason: "this name has a redacted part; write the real name, or use 'ha-dispatcher schedule update'"}
		}
	}
	return out, nil
}

// shownFields maps the fields whose names repeat a secret to the names that the API shows.
func shownFields(pattern *regexp.Regexp, sub launch.Submission) map[string]string {
	fields := map[string]string{}
	add := func(prefix string, pairs, shown []launch.KV) {
		for i, p := range pairs {
			if p.Key != shown[i].Key {
				fields[prefix+p.Key] = prefix + shown[i].Key
			}
		}
	}
	d := textsOf(sub)
	shown := d.Display(pattern)
	add("sparkProperties.", d.Properties, shown.Properties)
	add("environmentVariables.", d.Environment, shown.Environment)
	return fields
}

// withStoredKeys restores each redacted key that stands for exactly one stored key. shown is from shownFields.
func withStoredKeys(prefix string, given, shown map[string]string) map[string]string {
	candidates := map[string][]string{}
	for field, name := range shown {
		candidates[name] = append(candidates[name], strings.TrimPrefix(field, prefix))
	}
	out := maps.Clone(given)
	for key, value := range given {
		if stored := candidates[prefix+key]; len(stored) == 1 {
			if _, taken := given[stored[0]]; !taken {
				delete(out, key)
				out[stored[0]] = value
			}
		}
	}
	return out
}

// withStoredValues is withStoredSecrets for a submission that has its real keys.
func withStoredValues(pattern *regexp.Regexp, given, stored launch.Submission) (launch.Submission, error) {
	var marked []string
	eachText(given, func(field, text string) {
		if redactionMark.MatchString(text) {
			marked = append(marked, field)
		}
	})
	if len(marked) == 0 {
		return given, nil
	}
	shown := redacted(pattern, stored)
	restore := func(text, shown, stored string) string {
		if text == shown && redactionMark.MatchString(text) {
			return stored
		}
		return text
	}
	restoreAll := func(texts, shown, stored map[string]string) map[string]string {
		out := make(map[string]string, len(texts))
		for key, text := range texts {
			out[key] = restore(text, shown[key], stored[key])
		}
		return out
	}
	out := given
	out.AppResource = restore(given.AppResource, shown.AppResource, stored.AppResource)
	out.MainClass = restore(given.MainClass, shown.MainClass, stored.MainClass)
	out.ClientSparkVersion = restore(given.ClientSparkVersion, shown.ClientSparkVersion, stored.ClientSparkVersion)
	out.Args = withStoredArgs(given.Args, shown.Args, stored.Args)
	out.Properties = restoreAll(given.Properties, shown.Properties, stored.Properties)
	out.Environment = restoreAll(given.Environment, shown.Environment, stored.Environment)

	before, after, shownAfter, was := textsByField(given), textsByField(out), textsByField(redacted(pattern, out)), textsByField(stored)
	for _, field := range marked {
		unknown := shownAfter[field] != before[field]
		if after[field] == before[field] {
			unknown = before[field] != was[field] // earlier releases stored the mark itself
		}
		if unknown {
			return given, &launch.InvalidError{Key: field, Reason: "this has a redacted part, and it is not clear which stored value that stands for; " +
				"write the real value, or leave the text exactly as 'ha-dispatcher schedule export' shows it"}
		}
	}
	return out, nil
}

// withStoredArgs restores the redacted arguments that can be identified, even if others were added or removed.
func withStoredArgs(given, shown, stored []string) []string {
	if slices.Equal(given, shown) {
		return stored
	}
	// An argument that is redacted from its start is identified by the one before it, such as --password.
	identity := func(args []string, i int) string {
		if i > 0 && strings.HasPrefix(args[i], redact.Mask) {
			return args[i-1] + "\x00" + args[i]
		}
		return args[i]
	}
	candidates := map[string][]string{}
	for i := range min(len(shown), len(stored)) {
		id := identity(shown, i)
		candidates[id] = append(candidates[id], stored[i])
	}
	maps.DeleteFunc(candidates, func(_ string, values []string) bool { return slices.Min(values) != slices.Max(values) })
	out := slices.Clone(given)
	for i, arg := range given {
		if id := identity(given, i); redactionMark.MatchString(arg) && len(candidates[id]) > 0 {
			out[i], candidates[id] = candidates[id][0], candidates[id][1:]
		}
	}
	return out
}

// secretsOf returns the secrets of submissions that are too long to be ordinary words, the longest first.
func secretsOf(pattern *regexp.Regexp, subs ...launch.Submission) (secrets []string) {
	for _, sub := range subs {
		secrets = append(secrets, textsOf(sub).Secrets(pattern)...)
	}
	slices.SortStableFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	return redact.KnownSecrets(secrets)
}

// withoutSecrets redacts an error about a submission, which may quote stored values that the client has never seen.
func withoutSecrets(pattern *regexp.Regexp, err error, sub launch.Submission) error {
	var e *launch.InvalidError
	if !errors.As(err, &e) {
		return err
	}
	secrets := secretsOf(pattern, sub)
	return &launch.InvalidError{
		Key: e.Key, Value: redact.Value(pattern, e.Key, e.Value, secrets...), Reason: redact.Text(pattern, e.Reason, secrets...),
	}
}
