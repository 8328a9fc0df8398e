package backups_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestBackupAndRestore(t *testing.T) {
	r := apitest.New(t)
	resp, err := r.Client.Get("http://meshd/mesh/backup")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	file, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	info, _, err := backup.Read(bytes.NewReader(file))
	if err != nil || info.Nodes != 2 {
		t.Fatalf("%+v: %v", info, err)
	}
	post := func(body []byte) int {
		t.Helper()
		resp, err := r.Client.Post("http://meshd/mesh/restore?force=1&advertise-addr=192.0.2.7", "", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	for name, damaged := range map[string][]byte{"cut": file[:len(file)-1], "foreign": []byte("something else"), "empty": nil} {
		if status := post(damaged); status != http.StatusBadRequest || r.Node.RestoredState != nil {
			t.Errorf("%s file: status %d, Restore called: %v", name, status, r.Node.RestoredState != nil)
		}
	}
	if status := post(file); status != http.StatusOK {
		t.Fatalf("status %d", status)
	}
	if as := r.Node.RestoredAs; !as.Force || as.AdvertiseAddr != "192.0.2.7" {
		t.Errorf("%+v", as)
	}
	r.Node.RestoredState.View(func(v *store.View) {
		if len(v.Nodes()) != 2 {
			t.Errorf("%d nodes", len(v.Nodes()))
		}
	})
}

func TestSchedules(t *testing.T) {
	r := apitest.New(t)
	key, err := os.ReadFile("../../backup/testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	call := func(method, path string, body any) (int, string) {
		t.Helper()
		text, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		req, err := http.NewRequestWithContext(t.Context(), method, "http://meshd"+path, bytes.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := r.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		reply, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(reply)
	}
	if status, reply := call(http.MethodPost, "/mesh/backups/create", backup.Schedule{Every: time.Hour, Folder: "/x"}); status != http.StatusBadRequest {
		t.Errorf("without a key: %d %s", status, reply)
	}
	b := backup.Schedule{Every: time.Hour, Recipients: string(key), S3: &backup.ObjectStore{
		Endpoint: "https://s3.example.com", Region: "x", Bucket: "b", AccessKey: "reader", SecretKey: "opensesame", SessionToken: "opensesame too",
	}}
	status, reply := call(http.MethodPost, "/mesh/backups/create", b)
	var made struct{ ID string }
	if err := json.Unmarshal([]byte(reply), &made); err != nil || status != http.StatusCreated {
		t.Fatalf("%d %s", status, reply)
	}
	if status, reply := call(http.MethodGet, "/mesh/backups", nil); status != http.StatusOK || !strings.Contains(reply, made.ID) || strings.Contains(reply, "opensesame") {
		t.Errorf("%d %s", status, reply)
	}
	if status, reply := call(http.MethodDelete, "/mesh/backups/"+made.ID[:6], nil); status != http.StatusNoContent {
		t.Errorf("%d %s", status, reply)
	}
	if status, _ := call(http.MethodDelete, "/mesh/backups/"+made.ID, nil); status != http.StatusNotFound {
		t.Errorf("removed twice: %d", status)
	}
}
