package rest

import (
	"bytes"
	_ "embed"
	"net/http"
	"time"
)

// This file serves content that is fixed while the node runs, and that needs no credentials.

//go:generate go test -run ^TestServedDocumentIsUpToDate$ -update .

// openAPI is docs/openapi.yaml as JSON. After a change to that file, run go generate.
//
//go:embed openapi.json
var openAPI []byte

// getOpenAPI handles GET /v1/openapi.json.
func (x *exchange) getOpenAPI() { x.serveStatic("application/json", openAPI) }

// getSparkPlugin handles GET /spark/ha-dispatcher-spark.jar, from which drivers download the plug-in for Spark.
func (x *exchange) getSparkPlugin() {
	jar := x.srv.cfg.SparkPlugin
	if len(jar) == 0 {
		x.fail(&failure{status: http.StatusNotFound, message: "This node does not host applications and has no plug-in for Spark."})
		return
	}
	x.serveStatic("application/java-archive", jar)
}

// serveStatic responds with content that never changes while the node runs. http.ServeContent takes care of HEAD and of
// range requests.
func (x *exchange) serveStatic(contentType string, content []byte) {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	defer x.releaseSlot()
	x.setWriteDeadline()
	x.status = http.StatusOK
	x.w.Header().Set("Content-Type", contentType)
	http.ServeContent(x.w, x.r, "", time.Time{}, bytes.NewReader(content))
}
