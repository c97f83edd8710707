// Package sparkplugin contains a plug-in for Spark. With it, unmodified Spark 3.5 to 4.x
// accepts spark+mesos://host:port,… as its master and gets executors from the nodes over
// HTTP; see docs/applications.md.
//
// `make plugin` builds the jar from src/ with Maven.
package sparkplugin

import (
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// Jar is the plug-in, a jar file.
//
//go:embed ha-dispatcher-spark.jar
var Jar []byte

const (
	executorClasses  = "io/github/hadispatcher/spark/executor/"  // the executor of fine-grained mode
	bootstrapClasses = "io/github/hadispatcher/spark/bootstrap/" // the program that downloads Jar
)

// mainClasses wrap a job's main class. They are optional, so Driver leaves them out to save space.
var mainClasses = []string{"io/github/hadispatcher/spark/RunAndExit.class", "io/github/hadispatcher/spark/ExitIfThrown.class"}

// Driver returns a gzip-compressed jar with only the classes that a driver needs. Compressing the jar
// as a whole makes it smaller than Jar, because its classes have much in common.
func Driver() ([]byte, error) {
	jar, err := buildDriver()
	return bytes.Clone(jar), err
}

// buildDriver, buildTaskExecutor and buildBootstrap build their jar on first use. The exported functions return copies,
// which callers may modify.
var buildDriver = sync.OnceValues(func() ([]byte, error) {
	return gzippedJar(func(class string) bool {
		return !strings.HasPrefix(class, executorClasses) && !strings.HasPrefix(class, bootstrapClasses) && !slices.Contains(mainClasses, class)
	})
})

// TaskExecutor returns a jar with the executor for fine-grained mode, in the same form; see
// backend.Context.
func TaskExecutor() ([]byte, error) {
	jar, err := buildTaskExecutor()
	return bytes.Clone(jar), err
}

var buildTaskExecutor = sync.OnceValues(func() ([]byte, error) {
	return gzippedJar(func(class string) bool { return strings.HasPrefix(class, executorClasses) })
})

// Bootstrap returns a jar of a few kilobytes with the program that downloads Jar from the nodes. It is small enough to
// travel in the command of a driver.
func Bootstrap() ([]byte, error) {
	jar, err := buildBootstrap()
	return bytes.Clone(jar), err
}

var buildBootstrap = sync.OnceValues(func() ([]byte, error) {
	var data bytes.Buffer
	err := repack(&data, zip.Deflate, func(class string) bool { return strings.HasPrefix(class, bootstrapClasses) })
	return data.Bytes(), err
})

// gzippedJar returns a jar with the files of Jar that keep accepts. The files are stored uncompressed, and the jar is
// compressed as a whole.
func gzippedJar(keep func(name string) bool) ([]byte, error) {
	var data bytes.Buffer
	compressed, err := gzip.NewWriterLevel(&data, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	err = errors.Join(repack(compressed, zip.Store, keep), compressed.Close())
	return data.Bytes(), err
}

// repack writes a jar with the files of Jar that keep accepts, using the zip compression method. It leaves out
// directories and the manifest.
func repack(out io.Writer, method uint16, keep func(name string) bool) error {
	in, err := zip.NewReader(bytes.NewReader(Jar), int64(len(Jar)))
	if err != nil {
		return fmt.Errorf("read the plug-in: %w", err)
	}
	jar := zip.NewWriter(out)
	// Sort by size: classes of similar size have more in common, and gzip only looks back 32 KiB.
	slices.SortStableFunc(in.File, func(a, b *zip.File) int { return cmp.Compare(b.UncompressedSize64, a.UncompressedSize64) })
	for _, f := range in.File {
		if strings.HasSuffix(f.Name, "/") || f.Name == "META-INF/MANIFEST.MF" || !keep(f.Name) {
			continue
		}
		content, err := f.Open()
		if err != nil {
			return fmt.Errorf("read the plug-in: %w", err)
		}
		w, err := jar.CreateHeader(&zip.FileHeader{Name: f.Name, Method: method})
		if err == nil {
			_, err = io.Copy(w, content)
		}
		if err != nil {
			return fmt.Errorf("repack the plug-in: %w", err)
		}
	}
	return jar.Close()
}
