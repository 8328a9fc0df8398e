package filestore

import (
	"bytes"
	"crypto/rand"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func TestFolderThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, began := Folder(t.TempDir()), time.Now()
		file, server := io.Pipe()
		for range 2 * maxCalls {
			if _, err := io.ReadAll(f.reader(t.Context(), file, 1)); err == nil {
				t.Fatal("a read that hangs has succeeded")
			}
		}
		if n := time.Since(began) / stallTimeout; n != maxCalls {
			t.Errorf("%d reads hang, want %d", n, maxCalls)
		}
		server.Close()
		synctest.Wait()
		data := make([]byte, readSize+1)
		rand.Read(data)
		if err := iotest.TestReader(f.reader(t.Context(), bytes.NewReader(data), readSize+1), data); err != nil {
			t.Errorf("after the server has returned: %.200v", err)
		}
	})
}
