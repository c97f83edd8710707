package typed

import "testing"

func TestAKeyOutlivesItsDisplacedResult(t *testing.T) {
	var table keyTable
	large, executed := make([]byte, maxKeyedBytes/2), 0
	use := func(key string) Answer {
		return table.withKey(&Key{Text: key, MaxKeys: 3}, 0, func() Answer { executed++; return Answer{Result: large} })
	}
	for _, key := range []string{"a", "b", "c", "d"} {
		use(key)
	}
	if b, c := use("b"), use("c"); b.Lost == "" || c.Result == nil || executed != 4 {
		t.Errorf("b is lost: %q, c is lost: %q, %d executions; want only b to be lost, and 4", b.Lost, c.Lost, executed)
	}
}
