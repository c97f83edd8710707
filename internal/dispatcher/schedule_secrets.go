package dispatcher

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// The API shows a schedule with its secrets replaced by a mask. A user who exports a schedule, edits it and sets it
// again therefore sends masks back. This file puts the stored secrets in their place, and refuses the change wherever
// that would be a guess, so that a mask is never stored as a value and a secret never moves to where it can be read.
//
// The functions compare three versions of a submission: given is what the client has sent, stored is the current one
// with its secrets, and shown is stored as the API shows it. A field is named as in the API, such as "appArgs[0]" or
// "sparkProperties.KEY".

// maskPattern matches redact.Mask, even after a shell or a URL encoder has escaped it.
var maskPattern = regexp.MustCompile(`(?i)(?:\*|%2A)\\?(?:\(|%28)redacted\\?(?:\)|%29)`)

// submissionOf returns the submission that a description was made from.
func submissionOf(d *launch.Description) launch.Submission {
	return launch.Submission{
		AppResource: d.AppResource, MainClass: d.MainClass, Args: d.Args, ClientSparkVersion: d.ClientSparkVersion,
		Properties: launch.AsMap(d.Properties), Environment: launch.AsMap(d.Environment),
	}
}

// textsOf returns a description with only the texts of a submission, which is enough to find and redact its secrets.
// The submission need not be valid.
func textsOf(sub launch.Submission) *launch.Description {
	return &launch.Description{
		AppResource: sub.AppResource, Args: sub.Args, Properties: sortedPairs(sub.Properties), Environment: sortedPairs(sub.Environment),
		Command: sparkconf.DriverCommand.Get(sparkconf.View(sub.Properties)),
	}
}

// redacted returns a submission as the API shows it, except that the keys of properties and variables are not redacted.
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
	sub.MainClass = query.Redact(d.WithoutSecrets(pattern, sub.MainClass))
	sub.AppResource, sub.Args = shown.AppResource, shown.Args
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

// textsByField returns the texts of a submission by the names of their fields.
func textsByField(sub launch.Submission) map[string]string {
	texts := map[string]string{}
	eachText(sub, func(field, text string) { texts[field] = text })
	return texts
}

// withStoredSecrets returns given with each redacted key and value replaced by the stored text that it stands for. That
// is certain only if the text is exactly as the API shows it, so any other text with a mask is a *launch.InvalidError:
// a password must not follow an edited URL to another host. It is also an error if a secret would no longer be redacted
// in its new place.
func withStoredSecrets(pattern *regexp.Regexp, given, stored launch.Submission) (launch.Submission, error) {
	shown := shownFields(pattern, stored)
	withRealKeys := given
	withRealKeys.Properties = withStoredKeys("sparkProperties.", given.Properties, shown)
	withRealKeys.Environment = withStoredKeys("environmentVariables.", given.Environment, shown)
	out, err := withStoredValues(pattern, withRealKeys, stored)
	if err != nil {
		if invalid, ok := errors.AsType[*launch.InvalidError](err); ok {
			// The error must name the field as the client knows it, because the real key contains a secret.
			invalid.Key = cmp.Or(shown[invalid.Key], invalid.Key)
		}
		return given, err
	}
	// Every key with a mask must have been restored, and must still be shown with the same mask.
	restored := map[string]bool{}
	for field, shownName := range shownFields(pattern, out) {
		restored[shownName] = restored[shownName] || shown[field] == shownName
	}
	after := textsByField(out)
	for _, field := range slices.Sorted(maps.Keys(textsByField(given))) {
		if _, unresolved := after[field]; maskPattern.MatchString(field) && (unresolved || !restored[field]) {
			return given, &launch.InvalidError{Key: field,
				Reason: "this name has a redacted part; write the real name, or use 'ha-dispatcher schedule update'"}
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

// withStoredKeys returns a copy of given in which each redacted key is replaced by the stored key, if it stands for
// exactly one. prefix turns a key into the name of its field, and shown is the result of shownFields.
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

// withStoredValues does the work of withStoredSecrets for the values, once given has its real keys.
func withStoredValues(pattern *regexp.Regexp, given, stored launch.Submission) (launch.Submission, error) {
	var masked []string
	eachText(given, func(field, text string) {
		if maskPattern.MatchString(text) {
			masked = append(masked, field)
		}
	})
	if len(masked) == 0 {
		return given, nil
	}
	shown := redacted(pattern, stored)
	restore := func(text, shown, stored string) string {
		if text == shown && maskPattern.MatchString(text) {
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

	// Check the result: redacting a restored value must yield the text that the client has sent. A value that was not
	// restored is valid only if it is the stored one.
	givenTexts, restoredTexts := textsByField(given), textsByField(out)
	shownAfter, storedTexts := textsByField(redacted(pattern, out)), textsByField(stored)
	for _, field := range masked {
		ambiguous := shownAfter[field] != givenTexts[field]
		if restoredTexts[field] == givenTexts[field] {
			ambiguous = givenTexts[field] != storedTexts[field] // earlier releases stored the mask itself
		}
		if ambiguous {
			return given, &launch.InvalidError{Key: field,
				Reason: "this has a redacted part, and it is not clear which stored value that stands for; " +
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
	// Arguments that look the same but stand for different values cannot be told apart.
	maps.DeleteFunc(candidates, func(_ string, values []string) bool { return slices.Min(values) != slices.Max(values) })
	out := slices.Clone(given)
	for i, arg := range given {
		if id := identity(given, i); maskPattern.MatchString(arg) && len(candidates[id]) > 0 {
			out[i], candidates[id] = candidates[id][0], candidates[id][1:]
		}
	}
	return out
}

// secretsOf returns those secrets of the submissions that are too long to be ordinary words, the longest first. They
// are redacted wherever they appear.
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
