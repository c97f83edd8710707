package main

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// jobNames names the demo's drivers. The first two run until the leader has been replaced. The last is supervised, and
// its first attempt fails.
var jobNames = []string{"first", "second", "supervised"}

// sparkJobs implements jobs with SparkPi, submitted by the real spark-submit.
type sparkJobs struct {
	scenario *scenario
	spark    *sparkfixture.Spark
}

func (j *sparkJobs) submit(ctx context.Context) ([]string, error) {
	nodes := j.scenario.cluster.Info().Nodes
	ids := make([]string, len(jobNames))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(2) // each spark-submit is a JVM
	for i, job := range jobNames {
		g.Go(func() (err error) {
			ids[i], err = j.submitOne(ctx, strings.TrimPrefix(nodes[i%len(nodes)].REST, "http://"), job)
			return err
		})
	}
	return ids, g.Wait()
}

// submissionIDPattern extracts the driver's ID from the output of spark-submit.
var submissionIDPattern = regexp.MustCompile(`"submissionId" : "(driver-[^"]+)"`)

// submitOne submits the named job to the node at address, and returns the ID of its driver.
func (j *sparkJobs) submitOne(ctx context.Context, address, job string) (string, error) {
	args := []string{
		"--master", "mesos://" + address, "--deploy-mode", "cluster", "--name", "SparkPi " + job,
		"--conf", "spark.mesos.driverEnv.JAVA_HOME=" + j.spark.JavaHome(), // the machine's own Java may be too new for this Spark
		"--conf", "spark.master.rest.enabled=true", "--driver-memory", "512m", "--class", sparkfixture.MainClass,
	}
	marker := "-"
	if job == "supervised" {
		args = append(args, "--supervise")
		marker = j.scenario.journalFile("marker")
	}
	args = append(args, j.spark.AppJar(), "4", "0", j.scenario.journalFile(job), marker, j.scenario.releaseFile())
	out, err := j.spark.Submit(ctx, args...)
	if err != nil {
		return "", fmt.Errorf("spark-submit of the %s driver: %w\n%s", job, err, out)
	}
	found := submissionIDPattern.FindStringSubmatch(out)
	if found == nil {
		return "", fmt.Errorf("spark-submit of the %s driver printed no ID:\n%s", job, out)
	}
	j.scenario.detail("spark-submit %s … %s → %s", strings.Join(args[:4], " "), job, found[1])
	return found[1], j.scenario.linkJournal(job, found[1])
}

func (j *sparkJobs) output(stdout string) string {
	return lineWith(stdout, "Pi is roughly")
}

// plainJobs implements jobs with shell commands, which write the same journals as SparkPi.
type plainJobs struct{ scenario *scenario }

func (j *plainJobs) submit(ctx context.Context) ([]string, error) {
	var ids []string
	for _, job := range jobNames {
		journal := j.scenario.journalFile(job)
		record := func(what string) string {
			return fmt.Sprintf("echo %s $$ $(date +%%s)000 >> %s; ", what, journal)
		}
		work := fmt.Sprintf("while [ ! -e %s ]; do sleep 0.2; done; ", j.scenario.releaseFile()) + record("end") + "echo work done"
		command := record("start") + work
		supervised := job == "supervised"
		if supervised {
			marker := j.scenario.journalFile("marker")
			command = record("start") + fmt.Sprintf("if [ ! -e %s ]; then touch %s; ", marker, marker) + record("fail") +
				"exit 1; fi; " + work
		}
		id, err := j.scenario.submit(ctx, "plain "+job, command, supervised)
		if err != nil {
			return nil, err
		}
		j.scenario.detail("submitted the %s driver → %s", job, id)
		if err := j.scenario.linkJournal(job, id); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func (j *plainJobs) output(stdout string) string { return lineWith(stdout, "work done") }

// lineWith returns the first line of text that contains part, or "" if there is none.
func lineWith(text, part string) string {
	for line := range strings.Lines(text) {
		if strings.Contains(line, part) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}

// submit submits a shell command and returns the id of its driver.
func (s *scenario) submit(ctx context.Context, name, command string, supervise bool) (string, error) {
	r, err := s.client.Submit(ctx, api.CreateRequest{SparkProperties: map[string]string{
		"spark.app.name": name, "spark.mesos.dispatcher.command": command, "spark.driver.memory": "256m",
		"spark.driver.supervise": strconv.FormatBool(supervise),
	}}, client.NewKey())
	if err != nil {
		return "", err
	}
	return r.SubmissionID, nil
}
