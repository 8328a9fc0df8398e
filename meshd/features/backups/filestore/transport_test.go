package filestore

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestStalledUpload(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	o := store.ObjectStore{Endpoint: "http://" + silent.Addr().String(), Bucket: "backups", Region: "r", AccessKey: "k", SecretKey: "s"}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := (bucket{o, 20 * time.Millisecond}).Put(ctx, "x", []byte("x")); err == nil || ctx.Err() != nil {
		t.Errorf("%v, want a timeout of the connection", err)
	}
}

// The wait for the response does not time out while the upload makes progress.
func TestSlowUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		conn := progressConn{client, stallTimeout}
		go io.Copy(io.Discard, server)
		go func() {
			for range 60 {
				time.Sleep(time.Minute)
				conn.Write([]byte("x"))
			}
		}()
		began := time.Now()
		if _, err := conn.Read(make([]byte, 1)); time.Since(began) != time.Hour+stallTimeout {
			t.Errorf("%v after %v, want a timeout after the last write", err, time.Since(began))
		}
	})
}
