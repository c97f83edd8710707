package bench_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"
)

// The numbers of the fields in etcd's rpc.proto and kv.proto.
const (
	etcdKey         = 1  // of PutRequest, RangeRequest and WatchCreateRequest
	etcdPutValue    = 2  // of PutRequest
	etcdRangeRecord = 2  // of RangeResponse
	etcdCreateWatch = 1  // of WatchRequest
	etcdEvents      = 11 // of WatchResponse
	etcdEventRecord = 2  // of Event
	etcdValue       = 5  // of KeyValue
)

// grpcPrefix is the length of what precedes each message of gRPC: a byte that says whether it is compressed, and its length.
const grpcPrefix = 5

// etcdClient makes gRPC calls over one connection, like etcd's own Go client, which is as
// fast. The JSON gateway of etcd would halve its speed.
type etcdClient struct {
	http http.Client
	url  string
}

func newEtcdClient(url string) *etcdClient {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	return &etcdClient{http: http.Client{Transport: transport}, url: url}
}

func (c *etcdClient) put(ctx context.Context, key, value string) error {
	_, err := c.call(ctx, "KV/Put", appendField(appendField(nil, etcdKey, key), etcdPutValue, value))
	return err
}

// get is a linearizable read. It returns "" if the key doesn't exist.
func (c *etcdClient) get(ctx context.Context, key string) (string, error) {
	response, err := c.call(ctx, "KV/Range", appendField(nil, etcdKey, key))
	return string(fieldOf(fieldOf(response, etcdRangeRecord), etcdValue)), err
}

func (c *etcdClient) watch(ctx context.Context, key string, started func(), event func(value string)) error {
	defer c.http.CloseIdleConnections()
	resp, err := c.open(ctx, "Watch/Watch", appendField(nil, etcdCreateWatch, string(appendField(nil, etcdKey, key))))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := readMessage(resp.Body); err != nil { // it says that the watch was created
		return err
	}
	started()
	for {
		response, err := readMessage(resp.Body)
		if err != nil {
			return err
		}
		// A response could have several events, but the benchmark waits for each before it causes the next.
		event(string(fieldOf(fieldOf(fieldOf(response, etcdEvents), etcdEventRecord), etcdValue)))
	}
}

// open sends the only message of a request.
func (c *etcdClient) open(ctx context.Context, method string, message []byte) (*http.Response, error) {
	body := binary.BigEndian.AppendUint32(make([]byte, 1, grpcPrefix+len(message)), uint32(len(message)))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"/etcdserverpb."+method, bytes.NewReader(append(body, message...)))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	return c.http.Do(req)
}

// call returns the only message of the response.
func (c *etcdClient) call(ctx context.Context, method string, message []byte) ([]byte, error) {
	resp, err := c.open(ctx, method, message)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	response, err := readMessage(resp.Body)
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body) // up to the trailer
	}
	if resp.Trailer.Get("Grpc-Status") != "0" {
		return nil, fmt.Errorf("etcd: %s%s (%w)", resp.Header.Get("Grpc-Message"), resp.Trailer.Get("Grpc-Message"), err)
	}
	return response, err
}

func readMessage(body io.Reader) ([]byte, error) {
	var prefix [grpcPrefix]byte
	if _, err := io.ReadFull(body, prefix[:]); err != nil {
		return nil, err
	}
	message := make([]byte, binary.BigEndian.Uint32(prefix[1:]))
	_, err := io.ReadFull(body, message)
	return message, err
}

func appendField(message []byte, number protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(message, number, protowire.BytesType), value)
}

// fieldOf returns the first value of a field that holds bytes or a message, or nil if there is none.
func fieldOf(message []byte, number protowire.Number) []byte {
	for {
		found, _, length := protowire.ConsumeField(message)
		if length < 0 {
			return nil
		}
		if found == number {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			return value
		}
		message = message[length:]
	}
}
