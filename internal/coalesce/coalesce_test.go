package coalesce

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLinesArriveWholeAndSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := make(chan string, 100)
		w := New(func(data []byte) error {
			sent <- string(data)
			return nil
		})
		var want, got strings.Builder
		for i := range 20_000 {
			fmt.Fprintln(io.MultiWriter(w, &want), i)
		}
		for began := time.Now(); got.Len() < want.Len(); {
			part := <-sent
			got.WriteString(part)
			if !strings.HasSuffix(part, "\n") || time.Since(began) > delay {
				t.Fatalf("got a part that ends in %q after %v", part[len(part)-5:], time.Since(began))
			}
		}
		if got.String() != want.String() {
			t.Error("the text has changed")
		}
	})
}

func TestLateErrorEndsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(func([]byte) error { return io.ErrClosedPipe })
		_, first := w.Write([]byte("a"))
		<-time.After(2 * delay)
		if _, err := w.Write([]byte("b")); first != nil || !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("got %v, and then %v", first, err)
		}
	})
}
