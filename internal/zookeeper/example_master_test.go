package zookeeper_test

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func ExampleNew() {
	master, err := mesosutil.ParseMaster("mesos://zk://zk1,zk2,zk3/mesos")
	if err != nil {
		panic(err)
	}
	detector, err := zookeeper.NewDetector(master, zookeeper.DetectorOptions{})
	if err != nil {
		panic(err)
	}
	config := scheduler.Config{Detector: detector}
	fmt.Println(config.Detector != nil)
	// Output: true
}
