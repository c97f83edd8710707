package protovalue_test

import (
	"fmt"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/protovalue"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The state, the command and the result hold a protobuf message. A generated type of your own works in the same way.
func Example() {
	type amount = protovalue.Message[*wrapperspb.Int64Value]
	type account struct{ Balance amount }
	deposit := func(a *account, cents amount) (amount, error) {
		sum := a.Balance.Decode().GetValue() + cents.Decode().GetValue() // at first, the balance is a nil message
		a.Balance = protovalue.Encode(wrapperspb.Int64(sum))
		return a.Balance, nil
	}

	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	node := storetest.Replicate(&t, deposit, storetest.Options{Nodes: 1}).Leader().Inside() // in production, use raftstore.Replicate
	for _, cents := range []int64{700, 50} {
		balance, err := node.Do(t.Context(), protovalue.Encode(wrapperspb.Int64(cents)))
		fmt.Println(balance.Decode().GetValue(), err)
	}
	// Output:
	// 700 <nil>
	// 750 <nil>
}
