package backups_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestBackupAndRestore(t *testing.T) {
	r := apitest.New(t)
	resp, err := r.Client.Get("http://meshd" + backupsapi.BackUpCluster.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	file, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	info, _, err := cluster.Read(bytes.NewReader(file))
	if err != nil || info.Nodes != 2 {
		t.Fatalf("%+v: %v", info, err)
	}
	post := func(body []byte) int {
		t.Helper()
		url := "http://meshd" + backupsapi.RestoreCluster.Path + "?force=1&advertise-addr=192.0.2.7"
		resp, err := r.Client.Post(url, "", bytes.NewReader(body))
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
	key, err := os.ReadFile("cluster/testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	create := backupsapi.CreateSchedule.Path
	r.Do(http.MethodPost, create, cluster.Schedule{Every: time.Hour, Folder: "/x"}).Want(http.StatusBadRequest, "") // it has no key
	b := cluster.Schedule{Every: time.Hour, Recipients: string(key), S3: &cluster.ObjectStore{
		Endpoint: "https://s3.example.com", Region: "x", Bucket: "b",
		AccessKey: "reader", SecretKey: "opensesame", SessionToken: "opensesame too",
	}}
	made := apitest.Decode[backupsapi.CreatedSchedule](r.Do(http.MethodPost, create, b).Want(http.StatusCreated, ""))
	listed := r.Do(http.MethodGet, backupsapi.ListSchedules.Path, nil).Want(http.StatusOK, made.ID)
	if strings.Contains(string(listed.Body), "opensesame") {
		t.Errorf("the list shows a key: %s", listed.Body)
	}
	r.Do(http.MethodDelete, backupsapi.RemoveSchedule.For(made.ID[:6]).Path, nil).Want(http.StatusNoContent, "")
	r.Do(http.MethodDelete, backupsapi.RemoveSchedule.For(made.ID).Path, nil).Want(http.StatusNotFound, "")
}
