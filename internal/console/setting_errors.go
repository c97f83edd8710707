package console

import (
	"errors"
	"slices"
)

// This file ties the mistakes in a configuration to its settings. With that, all checks can run at once, and a
// report can show where each mistake is, and leave out those that only follow from another.
//
// The name of a setting is that of its flag without the dashes, or that of its property.

// finding is the error of one check, with the settings that the check depends on.
type finding struct {
	error
	names []string
}

func (f finding) Unwrap() error { return f.error }

// BlameSettings returns err as a finding of a check that depends on the named settings, or nil if err is nil. The first name is
// the setting to look at. err may join several errors.
func BlameSettings(err error, names ...string) error {
	if err == nil {
		return nil
	}
	return finding{err, names}
}

// BlamedSettings returns the settings that err was blamed on, if any.
func BlamedSettings(err error) []string {
	found, _ := errors.AsType[finding](err)
	return found.names
}

// DistinctErrors returns the findings in errs, without those that depend on all the settings of an earlier one. Such a finding
// repeats the earlier one, or may follow from it. So the checks of single values must come before those that combine them.
func DistinctErrors(errs ...error) (kept []error) {
	var blamed [][]string
	for _, err := range SplitErrors(errs...) {
		if names := BlamedSettings(err); len(names) > 0 {
			isUnrelated := func(name string) bool { return !slices.Contains(names, name) }
			isCause := func(earlier []string) bool { return !slices.ContainsFunc(earlier, isUnrelated) }
			if slices.ContainsFunc(blamed, isCause) {
				continue
			}
			blamed = append(blamed, names)
		}
		kept = append(kept, err)
	}
	return kept
}

// SplitErrors undoes errors.Join, at any depth, and drops nil errors. It keeps an error whole if that has a text of its own.
func SplitErrors(errs ...error) (parts []error) {
	for _, err := range errs {
		joined, ok := err.(interface{ Unwrap() []error })
		switch {
		case ok && errors.Join(joined.Unwrap()...).Error() == err.Error():
			parts = append(parts, SplitErrors(joined.Unwrap()...)...)
		case err != nil:
			parts = append(parts, err)
		}
	}
	return parts
}
