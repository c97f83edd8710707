package localmesos_test

import (
	"fmt"
	"sort"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
)

// What mesossize lets through starts, and what it rules out does not.
func TestOnlyTasksWithinTheArgumentLimitStartOnEachMesos(t *testing.T) {
	variable := func(c *mesos.CommandInfo, v mesos.Environment_Variable) {
		v.Name = "BIG"
		c.Environment = &mesos.Environment{Variables: append(c.GetEnvironment().GetVariables(), v)}
	}
	inCommand := func(c *mesos.CommandInfo, text string) { c.Value = new(": '" + text + "'") }
	inVariable := func(c *mesos.CommandInfo, text string) { variable(c, mesos.Environment_Variable{Value: &text}) }
	inSecret := func(c *mesos.CommandInfo, text string) {
		variable(c, mesos.Environment_Variable{Type: mesos.Environment_Variable_SECRET.Enum(),
			Secret: &mesos.Secret{Type: mesos.Secret_VALUE, Value: &mesos.Secret_Value{Data: []byte(text)}}})
	}
	onEachMesos(t, setting{}, func(t *testing.T, _ eachMesos, f *framework) {
		for _, c := range []struct {
			name    string
			custom  bool
			put     func(*mesos.CommandInfo, string)
			message string // of the failure, if it is the same on both
		}{
			{"command", false, inCommand, "Command exited with status 7"},
			{"variable", false, inVariable, "Command exited with status 7"},
			{"secret", false, inSecret, ""},
			{"executor", true, inVariable, ""},
			{"secret-of-executor", true, inSecret, ""},
		} {
			task := func(n int) mesos.TaskInfo {
				id := fmt.Sprint(c.name, n)
				task := shell(id, "true")
				command := task.Command
				if c.custom {
					task = onExecutor(executorInfo(id, "plain"), id, "finish")
					command = task.Executor.Command
				}
				c.put(command, strings.Repeat(`{"path":"/é\\","tab":"`+"\t\x01"+`<>&"}`, n))
				return task
			}
			first := func(enough func(mesossize.ExecArg) bool) int { // that is too large
				return sort.Search(10_000, func(n int) bool { return !enough(mesossize.LargestExecArg(new(task(n)))) })
			}
			fits, tooLarge := task(first(mesossize.ExecArg.Fits)-1), task(first(mesossize.ExecArg.MayFit))
			f.launch(fits)
			f.reaches(fits.TaskID.Value, mesos.TASK_FINISHED)
			f.launch(tooLarge)
			if s := f.reaches(tooLarge.TaskID.Value, mesos.TASK_FAILED); c.message != "" && s.GetMessage() != c.message {
				t.Errorf("%s: %q, want %q", c.name, s.GetMessage(), c.message)
			}
		}
	})
}
