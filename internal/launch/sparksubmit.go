package launch

import (
	"fmt"
	"maps"
	"path"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Some clients don't submit their application directly. They name spark-submit's own class as the main class, and pass
// its command line as the arguments. This file rewrites such a submission as an ordinary one, before Describe checks
// it.

// sparkSubmitClass is the main class used to submit Python applications to Spark's standalone master. The
// submission's arguments are then spark-submit's.
const sparkSubmitClass = "org.apache.spark.deploy.SparkSubmit"

// submitOptions maps spark-submit's options to the equivalent properties. Of those without one, takeOptions
// handles --class, --conf and -c itself, and ignores --master and --deploy-mode.
var submitOptions = map[string]string{
	"--archives":             sparkconf.Archives.Name,
	"--class":                "",
	"--conf":                 "",
	"-c":                     "",
	"--deploy-mode":          "",
	"--driver-class-path":    sparkconf.DriverClassPath.Name,
	"--driver-cores":         sparkconf.DriverCores.Name,
	"--driver-java-options":  sparkconf.DriverJavaOptions.Name,
	"--driver-library-path":  sparkconf.DriverLibraryPath.Name,
	"--driver-memory":        sparkconf.DriverMemory.Name,
	"--exclude-packages":     sparkconf.JarsExcludes.Name,
	"--executor-cores":       sparkconf.ExecutorCores.Name,
	"--executor-memory":      sparkconf.ExecutorMemory.Name,
	"--files":                sparkconf.Files.Name,
	"--jars":                 sparkconf.Jars.Name,
	"--master":               "",
	"--name":                 sparkconf.AppName.Name,
	"--num-executors":        sparkconf.ExecutorInstances.Name,
	"--packages":             sparkconf.JarsPackages.Name,
	"--py-files":             sparkconf.PyFiles.Name,
	"--repositories":         sparkconf.JarsRepositories.Name,
	"--total-executor-cores": sparkconf.CoresMax.Name,
}

// unwrapSparkSubmit converts a call of SparkSubmit to the submission that it stands for. Other submissions are returned
// unchanged. It does not modify the caller's properties.
func unwrapSparkSubmit(s Submission) (Submission, error) {
	if s.MainClass != sparkSubmitClass {
		return s, nil
	}
	sentResource := s.AppResource
	properties := make(map[string]string) // not maps.Clone, because the options need a map even if the caller has none
	maps.Copy(properties, s.Properties)
	s.MainClass, s.Properties = "", properties
	words, err := s.takeOptions(s.Args)
	if err != nil {
		return s, err
	}
	s.Args = words
	if len(words) == 0 || (sentResource != "" && !isApplication(words[0])) {
		return s, nil // all arguments belong to the application
	}
	// The script is sent twice, as the resource and as an argument. The resource is what
	// agents can fetch: the argument may be relative to the directory of the driver.
	s.Args = words[1:]
	if mesosutil.URIFileName(words[0]) == mesosutil.URIFileName(sentResource) {
		return s, nil
	}
	if !path.IsAbs(words[0]) && !strings.Contains(words[0], ":") {
		return s, &InvalidError{Key: "appArgs", Value: words[0],
			Reason: "agents cannot find a relative path; send the application's URI as appResource"}
	}
	// The argument names another file, which is the real application. The resource becomes one of its dependencies.
	s.AppResource = words[0]
	if sentResource != "" {
		key := sparkconf.Files.Name
		switch path.Ext(mesosutil.URIFileName(sentResource)) {
		case ".jar":
			key = sparkconf.Jars.Name // where Spark's master puts it on the class path
		case ".py", ".zip", ".egg":
			key = sparkconf.PyFiles.Name
		}
		s.Properties[key] = strings.Join(append(sparkconf.View(s.Properties).List(key), sentResource), ",")
	}
	return s, nil
}

// isApplication reports whether word names a file that spark-submit can run: a jar, or a Python or R script.
func isApplication(word string) bool {
	switch strings.ToLower(path.Ext(mesosutil.URIFileName(word))) {
	case ".py", ".jar", ".r":
		return true
	}
	return false
}

// takeOptions applies the leading options of spark-submit in words to s, and returns the words that follow them. An
// option's value is the next word, or follows an "=".
func (s *Submission) takeOptions(words []string) ([]string, error) {
	for len(words) > 0 && strings.HasPrefix(words[0], "-") {
		option, value, joined := strings.Cut(words[0], "=")
		words = words[1:]
		switch option {
		case "--supervise":
			s.Properties[sparkconf.Supervise.Name] = "true"
			continue
		case "--verbose", "-v":
			continue
		}
		key, known := submitOptions[option]
		if !known {
			return nil, &InvalidError{Key: "appArgs", Value: option, Reason: "this option of spark-submit has no effect here; remove it"}
		}
		if !joined {
			if len(words) == 0 {
				return nil, &InvalidError{Key: "appArgs", Value: option, Reason: "the option has no value"}
			}
			value, words = words[0], words[1:]
		}
		if option == "--conf" || option == "-c" {
			var found bool
			if key, value, found = strings.Cut(value, "="); !found {
				return nil, &InvalidError{Key: "appArgs", Value: key, Reason: fmt.Sprintf("expected KEY=VALUE after %s", option)}
			}
		}
		if key != "" {
			s.Properties[key] = value
		} else if option == "--class" {
			s.MainClass = value
		}
	}
	return words, nil
}
