package dispatcher

import (
	"regexp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// SpecRedactor returns a function that redacts the secrets of an encoded submission wherever a text repeats them.
// pattern matches their names.
func SpecRedactor(pattern *regexp.Regexp) func(spec []byte, text string) string {
	return func(spec []byte, text string) string {
		if text == "" {
			return ""
		}
		d, err := DecodeSpec(spec)
		if err != nil {
			return text // no secrets are known
		}
		return d.WithoutSecrets(pattern, text)
	}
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
