package api_test

import (
	"encoding/json"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// These are the bodies of POST /v1/submissions/create and of its response. Package client sends and reads them for you.
func Example() {
	request, err := json.MarshalIndent(api.CreateRequest{
		Action: api.ActionCreate, ClientSparkVersion: "3.5.1",
		AppResource: "https://repo.example/report.py", AppArgs: []string{"may"},
		SparkProperties: map[string]string{"spark.app.name": "report"},
	}, "", "  ")
	if err != nil {
		panic(err)
	}
	fmt.Println(string(request))

	var response api.SubmissionResponse
	body := `{"action": "CreateSubmissionResponse", "submissionId": "driver-20270109120000-0001", "success": true}`
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		panic(err)
	}
	fmt.Println(response.SubmissionID, response.Success) // check Success, because a refusal has the HTTP status 200 too
	// Output:
	// {
	//   "action": "CreateSubmissionRequest",
	//   "appArgs": [
	//     "may"
	//   ],
	//   "appResource": "https://repo.example/report.py",
	//   "clientSparkVersion": "3.5.1",
	//   "environmentVariables": null,
	//   "mainClass": "",
	//   "sparkProperties": {
	//     "spark.app.name": "report"
	//   }
	// }
	// driver-20270109120000-0001 true
}
