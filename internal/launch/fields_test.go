package launch_test

import (
	"regexp"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestEveryFieldOfADescriptionIsDisplayed(t *testing.T) {
	secret := regexp.MustCompile("secret")
	display := func(d *launch.Description) launch.Display { return d.Display(secret) }
	// The exceptions are not part of a Display, which has only the texts that may contain secrets.
	testutil.ReadsEveryField(t, testutil.Filled[launch.Description], display,
		"Name MainClass ClientSparkVersion Cores MemoryMiB OverheadMiB GPUs Ports Supervise Queue Constraints IgnoreFiles")
	d := testutil.Filled[launch.Description]()
	d.Properties = []launch.KV{
		{Key: "spark.driver.extraClassPath", Value: "a.jar"},
		{Key: "spark.driver.extraJavaOptions", Value: "-ea"},
		{Key: "spark.driver.extraLibraryPath", Value: "/lib"},
	}
	testutil.WritesEveryField(t, new(display(d)), "")
}
