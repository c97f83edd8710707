package sparkconf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// MesosPrefix is the prefix of the keys that Keys returns and Check validates.
const MesosPrefix = "spark.mesos."

// Report lists the problems that Check has found in a configuration.
type Report struct {
	// Wrong are properties with an invalid value.
	Wrong []*ValueError
	// Unknown are keys with MesosPrefix that are not in the table, most likely
	// misspelt.
	Unknown []string
	// Unread are known keys that none of the given readers uses, so they have
	// no effect here.
	Unread []string
	// Replaced are keys that were renamed or replaced.
	Replaced []string
}

// Check validates conf against the table of `spark.mesos.*` keys and against the Replacements. readers are all
// processes that will see conf: Submission|Application for the properties of a driver, Dispatcher|WebUI for a
// dispatcher. The lists in the report are sorted by key.
func Check(conf Conf, readers Readers) (r Report) {
	for name, value := range conf.m {
		if replacement, ok := FindReplacement(name); ok && replacement.Readers&readers != 0 {
			r.Replaced = append(r.Replaced, name)
			continue
		}
		if !strings.HasPrefix(name, MesosPrefix) {
			continue
		}
		k, ok := FindKey(name)
		if !ok {
			r.Unknown = append(r.Unknown, name)
			continue
		}
		if k.Readers&readers == 0 {
			r.Unread = append(r.Unread, name)
			continue
		}
		if err := checkValue(k, name, value); err != nil {
			r.Wrong = append(r.Wrong, err)
		}
	}
	slices.SortFunc(r.Wrong, func(a, b *ValueError) int { return strings.Compare(a.Key, b.Key) })
	for _, names := range [][]string{r.Unknown, r.Unread, r.Replaced} {
		slices.Sort(names)
	}
	return r
}

// checkValue is like k.Check, except that it checks a member of DriverDefaults against the property for which it is the
// default.
func checkValue(k Key, name, value string) *ValueError {
	if k.Name == DriverDefaults.Name {
		if driverKey, known := FindKey(strings.TrimPrefix(name, k.Name)); known {
			k = driverKey
		}
	}
	return k.Check(name, value)
}

// CheckName says what is wrong with an unknown name that looks like spark.mesos.dispatcher.*, also if it is misspelt or
// follows the prefix DriverDefaults. It returns "" for any other name. Only this program reads those properties, and some
// are security settings, so a misspelling must be refused rather than ignored.
func CheckName(name string) (problem string) {
	name = strings.TrimPrefix(name, DriverDefaults.Name)
	rest, isMesos := strings.CutPrefix("spark."+strings.TrimPrefix(strings.ToLower(name), "spark."), MesosPrefix)
	group, _, _ := strings.Cut(rest, ".")
	if !isMesos || editDistance(group, "dispatcher", maxEdits+1) > maxEdits {
		return ""
	}
	if _, known := FindKey(name); known {
		return ""
	}
	if replacement, found := FindReplacement(name); found {
		return "unknown property: " + replacement.Instead
	}
	if meant := Nearest(name, exactKeyNames); meant != "" {
		return "unknown property; did you mean " + meant + "?"
	}
	return "unknown property; correct its name, or remove it"
}

// CheckProperty is like CheckName, but also objects to an empty queue. That usually comes from an unset shell variable, and
// would put a private job into the default queue.
func CheckProperty(name, value string) (problem string) {
	if (name == Queue.Name || name == AppQueue.Name) && value == "" {
		return "is empty. Is a variable unset? For the default queue, leave the property out"
	}
	return CheckName(name)
}

// Remark explains why a key has no effect or a different one.
type Remark struct{ Key, Text string }

// maxSuggestions is the number of unknown keys for which Remarks looks for a similar known key. It bounds the cost for
// a submission with many unknown keys.
const maxSuggestions = 10

// Remarks returns an explanation for each key that is unknown or replaced, in
// this order. Unread keys are left to the caller, because the explanation
// depends on where they were found.
func (r Report) Remarks() []Remark {
	var out []Remark
	for i, name := range r.Unknown {
		hint := "check the spelling"
		if i < maxSuggestions {
			if suggestion := Nearest(name, exactKeyNames); suggestion != "" {
				hint = "did you mean " + suggestion + "?"
			}
		}
		out = append(out, Remark{name, "unknown property; " + hint})
	}
	for _, name := range r.Replaced {
		replacement, _ := FindReplacement(name)
		out = append(out, Remark{name, "this has no effect: " + replacement.Instead})
	}
	return out
}

// Check returns nil if the property may have this value. name is the full key,
// which differs from k.Name for a family of keys.
func (k Key) Check(name, value string) *ValueError {
	if k.accepts(value) {
		return nil
	}
	return &ValueError{Key: name, Value: value, Allowed: k.Allowed()}
}

// accepts reports whether value can be parsed as k.Type, and is not below k.Min. A whole number must also fit in 32
// bits. Every value is a valid text or list.
func (k Key) accepts(value string) bool {
	switch k.Type {
	case TypeBool:
		_, ok := ParseBool(value)
		return ok
	case TypeInt:
		n, ok := ParseInt(value)
		return ok && n == int64(int32(n)) && k.satisfiesMin(float64(n))
	case TypeDouble:
		v, ok := ParseDouble(value)
		return ok && k.satisfiesMin(v)
	case TypeTime:
		_, ok := ParseTime(value, k.TimeUnit())
		return ok
	case TypeMemory:
		_, ok := ParseMemoryUnit(value, cmp.Or(k.Unit, "b"))
		return ok
	case TypeChoice:
		return slices.Contains(k.Choices, value)
	}
	return true
}

// satisfiesMin reports whether v is at least k.Min, if there is a minimum.
func (k Key) satisfiesMin(v float64) bool { return k.Min == nil || v >= *k.Min }

// TimeUnit returns the unit of plain numbers in a TypeTime property. The default is a second.
func (k Key) TimeUnit() time.Duration { return cmp.Or(timeUnits[k.Unit], time.Second) }

// Allowed describes the valid values of the property.
func (k Key) Allowed() string {
	var s string
	switch k.Type {
	case TypeBool:
		return AllowedBool
	case TypeInt:
		s = AllowedInt + " (at most 2147483647)"
	case TypeDouble:
		s = AllowedDouble
	case TypeTime:
		return AllowedTime
	case TypeMemory:
		return AllowedMemory
	case TypeChoice:
		return "one of " + strings.Join(k.Choices, ", ")
	case TypeList:
		return "a comma-separated list"
	default:
		return "text"
	}
	if k.Min != nil {
		s += fmt.Sprintf(", %g or more", *k.Min)
	}
	return s
}
