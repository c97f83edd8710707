package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// teamReport is what testdata/teamjob.py prints.
type teamReport struct{ Driver, Executor, Home, SparkUser, Own, Others string }

func reportIn(t *testing.T, output string) (r teamReport) {
	t.Helper()
	_, line, _ := strings.Cut(output, "REPORT ")
	line, _, _ = strings.Cut(line, "\n")
	if err := json.Unmarshal([]byte(line), &r); err != nil {
		t.Fatalf("the job's report: got the error %v, want none\n%s", err, output)
	}
	return r
}

func runAsRoot(t *testing.T, commands string) {
	t.Helper()
	if out, err := exec.Command("bash", "-euc", commands).CombinedOutput(); err != nil {
		t.Fatalf("got the error %v, want none:\n%s\noutput:\n%s", err, commands, out)
	}
}

// createUsers runs lines of useradd, with the home directories in dir. At the end of the test, it removes those users, and
// what their jobs have left in the temporary directories.
func createUsers(t *testing.T, dir, commands string) {
	t.Helper()
	for line := range strings.Lines(commands) {
		words := strings.Fields(line)
		name, begun := words[len(words)-1], filepath.Join(dir, "begun")
		runAsRoot(t, "touch "+begun+"; "+strings.TrimSpace(line)+" --base-dir "+dir)
		t.Cleanup(func() {
			runAsRoot(t, fmt.Sprintf("find /tmp /var/tmp -maxdepth 1 -user %s -newer %s -exec rm -rf {} +; userdel %[1]s", name, begun))
		})
	}
}

// The test follows docs/teams.md, with its own names for the Unix users. One team uses coarse-grained mode, and the other
// fine-grained mode. All their tasks share one agent.
func TestRealTeamsAreSeparatedByTheGuide(t *testing.T) {
	t.Parallel()
	fixture.Require(t, func() (bool, error) {
		if runtime.GOOS != "linux" || os.Geteuid() != 0 {
			return false, &fixture.UnavailableError{Name: realmesos.Name, Missing: "the right to create users", Remedy: "run as root on Linux"}
		}
		return true, nil
	})
	spark, prefix := sparkfixture.Require(t), fmt.Sprint("e2e", os.Getpid())
	step := func(begin string) string {
		unixUser := regexp.MustCompile(`(?m)([ =])spark(-finance|-research)?$`)
		return unixUser.ReplaceAllString(block(t, "../../../docs/teams.md", begin), "${1}"+prefix+"$2")
	}

	// The fixtures may be in root's home directory, so the users get a copy of Spark, and the system's Java and Python.
	shared := shortDir(t)
	home, notes := filepath.Join(shared, "spark"), filepath.Join(shared, "notes")
	runAsRoot(t, fmt.Sprintf("chmod 755 %s; mkdir -m 1777 %s; cp -R %s %s; chmod -R a+rX %[4]s", shared, notes, spark.Home(), home))
	java := filepath.Dir(assert.Must(filepath.EvalSymlinks(filepath.Join(spark.JavaHome(), "lib"))))
	onAgents := []string{"spark.mesos.executor.home=" + home, "spark.pyspark.python=/usr/bin/python3"}
	for _, variable := range []string{"JAVA_HOME=" + java, "SPARK_HOME=" + home, "SPARK_LOCAL_IP=127.0.0.1", "PATH=/usr/bin:/bin"} {
		onAgents = append(onAgents, "spark.mesos.driverEnv."+variable, "spark.executorEnv."+variable)
	}

	createUsers(t, shared, step("useradd "))
	tokens := filepath.Join(t.TempDir(), "tokens")
	assert.NoError(t, os.WriteFile(tokens, []byte("admin:0123456789abcdefghijklmnopqrstuv\n"), 0o600))
	c := start(t, devcluster.Options{
		MesosURL: realmesos.Require(t, realmesos.Options{Resources: agentResources, AnyUser: true}).URL(),
		Conf:     strings.Fields(strings.ReplaceAll(step("conf = "), "conf = ", "")), NodeArgs: []string{"--auth-tokens", tokens},
	})
	c.ready(t)
	c.shell(t, "export HA_DISPATCHER_TOKEN_FILE="+tokens+"\n"+step("(umask ")+"\n"+step("ha-dispatcher queue allow default"), true)
	check := c.shell(t, step("ha-dispatcher submit "), true)
	_, listOfBob, _ := strings.Cut(check, prefix+"-finance\n")
	assert.Contains(t, check, prefix+"-finance\n")
	assert.NotContains(t, listOfBob, "finance")
	const closed = "user ann may not use queue 'default'"
	assert.Contains(t, c.shell(t, "ha-dispatcher submit --token-file ann.token --command 'id -un'", false), closed)

	teams := []struct{ name, member, other, otherMember, coarse, id string }{
		{name: "finance", member: "ann", other: "research", otherMember: "bob", coarse: "true"},
		{name: "research", member: "bob", other: "finance", otherMember: "ann", coarse: "false"},
	}
	as := func(user string) string { return "export HA_DISPATCHER_TOKEN_FILE=" + user + ".token; " }
	job := assert.Must(filepath.Abs("testdata/teamjob.py"))
	for i, team := range teams {
		conf := append([]string{"spark.mesos.coarse=" + team.coarse, "spark.cores.max=2", "spark.ui.enabled=false"}, onAgents...)
		out := c.shell(t, as(team.member)+"date > payroll.txt; ha-dispatcher submit --queue "+team.name+" --name plans-of-"+team.name+
			" --upload --files payroll.txt --conf "+strings.Join(conf, " --conf ")+" "+job+" "+notes+" "+team.name+" "+team.other, true)
		teams[i].id = regexp.MustCompile(`driver-[\d-]+`).FindString(out)
	}
	for _, team := range teams {
		r := reportIn(t, c.shell(t, as(team.member)+"ha-dispatcher logs --follow "+team.id, true))
		user := prefix + "-" + team.name
		assert.Equal(t, "the report of "+team.name, r, teamReport{Driver: user, Executor: user, Home: user, SparkUser: user, Own: r.Own})
		assert.Contains(t, r.Own, "driver's environment", "driver's names of uploads", "driver's sandbox", "driver's temporary file",
			"driver's upload", "executor's environment", "executor's sandbox", "executor's temporary file", "executor's upload")

		const lists = "ha-dispatcher list; ha-dispatcher apps"
		asMember, asOther := as(team.member), as(team.otherMember)
		assert.Contains(t, c.shell(t, asMember+lists, true), team.id, "plans-of-"+team.name)
		assert.NotContains(t, c.shell(t, asOther+lists, true), team.id, "plans-of-"+team.name)
		assert.NotContains(t, c.shell(t, asMember+"ha-dispatcher apps", true), "plans-of-"+team.name+"-") // in an id
		for _, command := range []string{"status", "logs"} {
			assert.NotContains(t, c.shell(t, asOther+"ha-dispatcher "+command+" "+team.id, false), "plans-of-", "REPORT")
		}
	}

	inClientMode := func(properties ...string) string {
		properties = append(properties, "spark.executor.instances=1",
			"spark.mesos.dispatcher.client.tokenFile="+filepath.Join(c.dir, "ann.token"))
		_, out := runSpark(t, c, spark, t.TempDir(), append(properties, onAgents...), job, notes, "finance").ended()
		return out
	}
	assert.Contains(t, inClientMode(), closed)
	var teamFile []string
	for line := range strings.Lines(step("spark.mesos.dispatcher.queue ")) {
		teamFile = append(teamFile, strings.Join(strings.Fields(line), "="))
	}
	out := inClientMode(teamFile...)
	assert.Equal(t, "the report in client mode", reportIn(t, out), teamReport{Driver: "root", Executor: prefix + "-finance"})
}
