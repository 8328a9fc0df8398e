package eventually

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestTrue(t *testing.T) {
	for after, want := range map[time.Duration]string{0: "", time.Second: "", time.Minute: "", time.Hour: "ready: not within 1m0s: the condition is false"} {
		synctest.Test(t, func(t *testing.T) {
			r, start := &recorder{TB: t}, time.Now()
			True(r, "ready", func() bool { return time.Since(start) >= after })
			if took := time.Since(start); r.failure != want || took != min(after, time.Minute) {
				t.Errorf("true after %v: failure %q after %v, want %q", after, r.failure, took, want)
			}
		})
	}
}
