// Package uploadref parses and formats references to uploaded files, which have the form
// upload://SHA256/NAME or upload://SHA256/NAME#ALIAS.
package uploadref

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// Prefix starts every reference.
const Prefix = "upload://"

// Ref refers to an uploaded file.
type Ref struct {
	SHA256 string // the hash of the contents, in lowercase hexadecimal
	Name   string // the file's name in the sandbox, not escaped
	Alias  string // what follows "#", as written; may be empty
}

// Is reports whether s begins with Prefix, and so is meant as a reference, even if it is malformed.
func Is(s string) bool { return strings.HasPrefix(s, Prefix) }

// ValidSHA256 reports whether s consists of 64 lowercase hexadecimal digits.
func ValidSHA256(s string) bool { return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == "" }

// Parse parses a reference. The name becomes the name of a file in a sandbox, so Parse rejects one that could refer to
// a directory.
func Parse(s string) (Ref, error) {
	rest, ok := strings.CutPrefix(s, Prefix)
	rest, alias, _ := strings.Cut(rest, "#")
	sum, escaped, _ := strings.Cut(rest, "/")
	name, err := url.PathUnescape(escaped)
	badName := name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00")
	if !ok || err != nil || !ValidSHA256(sum) || badName {
		return Ref{}, fmt.Errorf("%q does not refer to an uploaded file: write %sSHA256/NAME, with 64 lowercase hexadecimal digits and a name without directories", s, Prefix)
	}
	return Ref{SHA256: sum, Name: name, Alias: alias}, nil
}

// NameOrAlias returns the name that the file gets in the sandbox if it is listed in --files: the unescaped alias if
// there is one, and otherwise Name. An alias that cannot be unescaped is used as written.
func (r Ref) NameOrAlias() string { return cmp.Or(netutil.DecodePercent(r.Alias), r.Name) }

// String formats the reference. Commas in the name are escaped, so that it can be part of a list.
func (r Ref) String() string {
	s := Prefix + r.SHA256 + "/" + url.PathEscape(r.Name)
	if r.Alias != "" {
		s += "#" + r.Alias
	}
	return s
}

// ParseLists returns the references in the comma-separated lists, and skips their other items. It fails if a reference is
// malformed.
func ParseLists(lists ...string) ([]Ref, error) {
	var refs []Ref
	for _, list := range lists {
		for item := range strings.SplitSeq(list, ",") {
			if item = strings.TrimSpace(item); !Is(item) {
				continue
			}
			r, err := Parse(item)
			if err != nil {
				return nil, err
			}
			refs = append(refs, r)
		}
	}
	return refs, nil
}
