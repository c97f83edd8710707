package dispatcher

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
)

// SpecRedactor returns a function that redacts the secrets of an encoded submission wherever a text repeats them.
// pattern matches their names.
func SpecRedactor(pattern *regexp.Regexp) func(spec []byte, text string) string {
	return func(spec []byte, text string) string {
		if !strings.Contains(text, `\`) { // which may escape a part of a secret
			spec = repeatedIn(spec, text)
		}
		if len(spec) == 0 {
			return text
		}
		d, err := DecodeSpec(spec)
		if err != nil {
			return text // no secrets are known
		}
		return d.WithoutSecrets(pattern, text)
	}
}

// repeatedIn returns at least those parts of an encoded submission that WithoutSecrets examines for a text. Lists redact
// texts for every driver, and would otherwise spend most of their time on decoding.
func repeatedIn(spec []byte, text string) []byte {
	if len(text) < redact.MinKnownSecretLen {
		return nil
	}
	pieces := redact.NewNGramFilter(text)
	defer pieces.Release(text)
	return specwire.Filter(spec, func(part []byte) bool {
		quoted := bytes.IndexByte(part, '"') >= 0 || bytes.IndexByte(part, '\'') >= 0 // Java options are also unquoted
		return quoted || redact.MayContainSecret(pieces, part)
	})
}

func (s *Service) redact(spec []byte, text string) string {
	return SpecRedactor(s.Redaction())(spec, text)
}

// redactPlacement redacts an explanation, which quotes the driver's constraints and role.
func (s *Service) redactPlacement(d *fsm.Driver, p api.Placement) api.Placement {
	p.Reason, p.HeldBack = s.redact(d.Spec, p.Reason), slices.Clone(p.HeldBack)
	for i := range p.HeldBack {
		p.HeldBack[i].Needs = s.redact(d.Spec, p.HeldBack[i].Needs)
	}
	return p
}
