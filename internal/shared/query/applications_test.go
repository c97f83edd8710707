package query

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestOnlyWebAddressesBecomeLinks(t *testing.T) {
	for override, want := range map[string]string{
		"": "http://h:4040", "javascript:alert(1)": "http://h:4040", "//proxy": "http://h:4040", "ftp://proxy": "http://h:4040",
		"https://proxy/ui?a=1": "https://proxy/ui?a=1", "https://ann:tiger@proxy/ui?token=tiger": "https://proxy/ui",
	} {
		a := &fsm.App{Spec: fmt.Appendf(nil, `{"webUiUrl":"http://h:4040","properties":{"spark.mesos.driver.webui.url":%q}}`, override)}
		if ui, history := AppLinks(a, "http://history"); ui != want || history != "" {
			t.Errorf("%q: got %q, %q, want only %q", override, ui, history, want)
		}
	}
}
