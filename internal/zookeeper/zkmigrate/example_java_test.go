package zkmigrate_test

import (
	"fmt"
	"os"

	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper/zkmigrate"
)

func Example() {
	data, err := os.ReadFile("testdata/queued-3.5.1.bin") // from a dispatcher's ZooKeeper
	if err != nil {
		panic(err)
	}
	v, err := zkmigrate.DecodeJava(data, zkmigrate.JavaLimits{})
	if err != nil {
		panic(err)
	}
	driver := v.(*zkmigrate.JavaObject)
	id, _ := driver.Field("submissionId")
	conf, _ := driver.Field("conf")
	settings, _ := conf.(*zkmigrate.JavaObject).Field("settings")
	properties, err := zkmigrate.JavaStringMap(settings)
	if err != nil {
		panic(err)
	}
	fmt.Println(id, properties["spark.driver.memory"])
	// Output: driver-20261122141233-0009 512m
}
