package launch_test

import (
	"regexp"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fill"
)

func TestEveryFieldOfADescriptionIsDisplayed(t *testing.T) {
	secret := regexp.MustCompile("secret")
	display := func(d *launch.Description) launch.Display { return d.Display(secret) }
	// The exceptions are not part of a Display, which has only the texts that may contain secrets.
	fill.Reads(t, fill.New[launch.Description], display,
		"Name MainClass ClientSparkVersion Cores MemoryMiB OverheadMiB GPUs Ports Supervise Queue Constraints IgnoreFiles")
	d := fill.New[launch.Description]()
	d.Properties = []launch.KV{
		{Key: "spark.driver.extraClassPath", Value: "a.jar"},
		{Key: "spark.driver.extraJavaOptions", Value: "-ea"},
		{Key: "spark.driver.extraLibraryPath", Value: "/lib"},
	}
	fill.Written(t, new(display(d)), "")
}
