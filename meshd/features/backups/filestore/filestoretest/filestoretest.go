// Package filestoretest runs an object store for tests.
package filestoretest

import (
	"bytes"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/test/support/need"
)

// Bucket starts an S3 server and returns a folder in one of its buckets. `make tools` builds the server.
func Bucket(t *testing.T) store.ObjectStore {
	t.Helper()
	program := need.Tool(t, "s3/versitygw")
	addr := rpctest.FreeAddr(t)
	data, side, users := t.TempDir(), t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(users, "users.json"), []byte(`{"accessAccounts":{"writer":{"access":"writer","secret":"sec/ret+","role":"user"}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(data, "backups"), 0o755); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	server := exec.Command(program, "--access", "reader", "--secret", "sec/ret+", "--port", addr, "--region", "eu-test-1", "--iam-dir", users,
		"posix", "--sidecar", side, "--versioning-dir", t.TempDir(), data)
	server.Stdout, server.Stderr = &log, &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	for range 3000 {
		resp, err := http.Get("http://" + addr)
		if err == nil {
			resp.Body.Close()
			return store.ObjectStore{
				Endpoint: "http://" + addr, Region: "eu-test-1", Bucket: "backups", Folder: "odd +&=%?ü'()*$,;:@!~ name/of a folder", AccessKey: "reader", SecretKey: "sec/ret+",
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
	t.Fatalf("the S3 server does not answer: %s", log.String())
	return store.ObjectStore{}
}
