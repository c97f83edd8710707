package sparkplugin_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
)

// A program that starts Spark applications writes the plug-in to a file, and puts that on their class path.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	const jar = "ha-dispatcher-spark.jar"
	if err := os.WriteFile(filepath.Join(dir, jar), sparkplugin.Jar, 0o644); err != nil {
		panic(err)
	}
	submit := exec.Command("spark-submit", "--jars", jar, "--master", "spark+mesos://h1:7077,h2:7077,h3:7077", "/jobs/pi.py")
	submit.Dir = dir
	fmt.Println(submit.Args) // with Spark and the nodes in place, call submit.Run
	// Output: [spark-submit --jars ha-dispatcher-spark.jar --master spark+mesos://h1:7077,h2:7077,h3:7077 /jobs/pi.py]
}
