package launch

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestAnUploadThatSparkCannotOpenIsRefused(t *testing.T) {
	for _, c := range []struct {
		name, command string
		refused       bool
	}{{"12:30.csv", "", true}, {"r%5B1%5D.csv", "", true}, {"12:30.csv#noon", "", false}, {"12:30.csv", "ls", false}} {
		d := Description{Command: c.command}
		err := d.checkUploads(sparkconf.View(map[string]string{"spark.files": "upload://" + strings.Repeat("a", 64) + "/" + c.name}))
		if (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
