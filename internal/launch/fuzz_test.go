package launch

import (
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// FuzzDescribe checks that any input is either refused with a typed error or
// yields the same task each time.
func FuzzDescribe(f *testing.F) {
	f.Add("app.jar", "arg", "spark.driver.cores", "2", "spark.mesos.driver.labels", "a:b")
	f.Add("local:///x", "$x", "spark.executor.uri", "http://h/s.tgz", "spark.my.secret", "v")
	f.Add("..", "'", "spark.mesos.driver.constraints", "a:b;c:", "spark.mesos.driverEnv.X", "y")
	c, err := ParseDispatcherConf(sparkconf.New(props{"spark.master": "m:1", "spark.home": "/s"}), "")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, jar, arg, k1, v1, k2, v2 string) {
		s := Submission{AppResource: jar, Args: []string{arg}, Environment: props{"A": v1},
			Properties: props{"spark.app.name": "n", k1: v1, k2: v2}}
		d, _, err := Describe(c, s)
		if err != nil {
			if _, ok := errors.AsType[*InvalidError](err); !ok {
				t.Fatalf("untyped error %v", err)
			}
			return
		}
		p := Placement{TaskID: "t", AgentID: "a", FrameworkID: "f"}
		one, err1 := Task(c, d, p)
		two, err2 := Task(c, d, p)
		assert.ErrorIs(t, "the first task of a described driver", err1, nil)
		assert.ErrorIs(t, "the second task of a described driver", err2, nil)
		assert.Equal(t, "the command of the second task", two.Command.GetValue(), one.Command.GetValue())
		assert.NotContains(t, one.Command.GetValue(), "\x00")
	})
}
