package histogram

import (
	"reflect"
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	h := New(time.Second, time.Minute)
	before := h.Snapshot()
	for _, d := range []time.Duration{-time.Hour, time.Second, 2 * time.Second, time.Hour} {
		h.Observe(d)
	}
	want := Snapshot{Count: 4, Sum: time.Hour + 3*time.Second, Buckets: map[time.Duration]uint64{time.Second: 2, time.Minute: 3}}
	if got := h.Snapshot(); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if before.Count != 0 || before.Buckets[time.Second] != 0 {
		t.Errorf("an earlier snapshot has changed: %+v", before)
	}
}
