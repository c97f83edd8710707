package fsmpb

import (
	"fmt"

	"google.golang.org/protobuf/proto"
)

// DecodeResult decodes the result of fsm.State.Apply.
func DecodeResult(data []byte) (*Result, error) {
	r := new(Result)
	if err := proto.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("decode result: %w", err)
	}
	return r, nil
}
