package rest

import (
	"bytes"
	_ "embed"
	"net/http"
	"time"
)

//go:generate go test -run ^TestServedDocumentIsUpToDate$ -update .

// openAPI is docs/openapi.yaml as JSON.
//
//go:embed openapi.json
var openAPI []byte

func (x *exchange) openAPI() { x.static("application/json", openAPI) }

// sparkPlugin serves the plug-in for Spark.
func (x *exchange) sparkPlugin() {
	jar := x.s.cfg.SparkPlugin
	if len(jar) == 0 {
		x.fail(&failure{status: http.StatusNotFound, message: "This node does not host applications and has no plug-in for Spark."})
		return
	}
	x.static("application/java-archive", jar)
}

// static responds with content that never changes while the node runs.
func (x *exchange) static(kind string, content []byte) {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	defer x.releaseSlot()
	x.setWriteDeadline()
	x.status = http.StatusOK
	x.w.Header().Set("Content-Type", kind)
	http.ServeContent(x.w, x.r, "", time.Time{}, bytes.NewReader(content))
}
