package registry

import "testing"

func TestRegistrationsAreLimitedByDefault(t *testing.T) {
	for given, want := range map[int64]int64{0: 64 << 20, 5: 5, -1: -1} {
		r, err := Open(Config{MaxBytes: given})
		if err != nil {
			t.Fatal(err)
		}
		if r.cfg.MaxBytes != want {
			t.Errorf("MaxBytes %d became %d, want %d", given, r.cfg.MaxBytes, want)
		}
		r.Close()
	}
}
