package wire

import (
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func decodeJSON(text string, event encoding.Unmarshaler) error {
	h := assert.Must(New(Options{Codec: mesosutil.CodecJSON}))
	return h.Codec.NewDecoder(encoding.SourceReader(strings.NewReader(text))).Decode(event)
}

func TestJSONWithAnUnknownCapabilityIsDecoded(t *testing.T) {
	var e scheduler.Event
	assert.NoError(t, decodeJSON(`{"type":"SUBSCRIBED","subscribed":{"framework_id":{"value":"QUOTA_V2"},
		"master_info":{"id":"m","ip":1,"port":5050,"capabilities":[{"type":"AGENT_UPDATE"},{"type":"QUOTA_V2"}]}}}`, &e))
	assert.Equal(t, "the framework", e.Subscribed.FrameworkID.Value, "QUOTA_V2")
	assert.Elements(t, "the capabilities", e.Subscribed.MasterInfo.Capabilities,
		[]mesos.MasterInfo_Capability{{Type: mesos.MasterInfo_Capability_AGENT_UPDATE}, {Type: unknownEnum}})
}

func TestAnUnknownNameInJSONBecomesNoKnownValue(t *testing.T) {
	var e scheduler.Event
	assert.NoError(t, decodeJSON(`{"type":"UPDATE","update":{"status":{"task_id":{"value":"t"},"state":"TASK_PAUSED","reason":"REASON_NEW",
		"source":"SOURCE_AGENT","data":"aGk=","unreachable_time":{"nanoseconds":1798085338496698881}}}}`, &e))
	status := e.Update.Status
	assert.Equal(t, "the known state", mesos.TaskState_name[int32(status.GetState())], "")
	assert.Equal(t, "the known reason", mesos.TaskStatus_Reason_name[int32(status.GetReason())], "")
	assert.Equal(t, "the source", status.GetSource(), mesos.SOURCE_AGENT)
	assert.Equal(t, "the data", string(status.Data), "hi")
	assert.Equal(t, "the time", status.UnreachableTime.Nanoseconds, 1798085338496698881)

	var event executor.Event
	assert.NoError(t, decodeJSON(`{"type":"PAUSE","pause":{"type":"SOON"}}`, &event))
	assert.Equal(t, "the known event", executor.Event_Type_name[int32(event.Type)], "")
}

func TestMalformedJSONIsStillAnError(t *testing.T) {
	for _, text := range []string{`{"type":`, `{"type":"UPDATE","update":[{"status":"x"}]}`, `{"type":{"a":"b"}}`} {
		assert.Equal(t, text+" is refused", decodeJSON(text, new(scheduler.Event)) != nil, true)
	}
}
