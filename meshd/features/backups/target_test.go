package backups_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestTarget(t *testing.T) {
	const post = http.MethodPost
	path := backupsapi.SetTarget.Path
	r, set := apitest.New(t), backupsapi.SetBackupTarget{Folder: t.TempDir(), Password: "open sesame, please"}
	r.Do(post, path, backupsapi.SetBackupTarget{Folder: set.Folder + "/missing"}).Want(http.StatusBadRequest, "create it")
	r.Do(post, path, set).Want(http.StatusOK, "")
	r.Do(post, backupsapi.CheckAll.Path, nil).Want(http.StatusNotFound, "no volume")
	for _, read := range []string{path, backupsapi.ShowPassword.Path, "/swarm", "/info"} {
		if strings.Contains(string(r.Do(http.MethodGet, read, nil).Body), set.Password) {
			t.Errorf("%s shows the password", read)
		}
	}

	for day := 1; day <= 3; day++ {
		entry := fmt.Appendf(nil, `{"Volume":"data","Time":"2026-12-%02dT12:00:00Z","Size":%d}`, day, 3-day)
		if err := filestore.Folder(set.Folder).Put(t.Context(),
			fmt.Sprintf("_meshd/backups/data+db/%010d-a%d%062d", day, day, 0), entry); err != nil {
			t.Fatal(err)
		}
	}
	r.Do(post, path, set).Want(http.StatusOK, "")
	r.Change(func(tx *store.Tx) error {
		next := *tx.Repository("data+db")
		next.Backup.Error = "disk full"
		tx.Update(&next)
		return nil
	})
	listed := apitest.Decode[[]backupsapi.VolumeBackup](r.Do(http.MethodGet, backupsapi.List.Path+"?volume=data", nil))
	if len(listed) != 3 || !strings.Contains(fmt.Sprint(listed[0].Notes), "disk full") {
		t.Errorf("got %+v, want three backups, and the failure in the first row", listed)
	}
	r.Do(http.MethodGet, backupsapi.List.Path+"?volume=dta", nil).Want(http.StatusNotFound, "neither")
	accept := func(req backupsapi.AcceptChange) apitest.Response {
		return r.Do(post, backupsapi.Accept.For("data").Path, req)
	}
	restore := backupsapi.Restore.For("data").Path
	r.Do(post, restore, backupsapi.VolumeRestoreRequest{Replace: true}).Want(http.StatusConflict, "--id a2")
	accept(backupsapi.AcceptChange{}).Want(http.StatusBadRequest, "either")
	accept(backupsapi.AcceptChange{Retention: true}).Want(http.StatusConflict, "nothing to accept")
	accept(backupsapi.AcceptChange{Size: true, DryRun: true}).Want(http.StatusOK, "")
	accept(backupsapi.AcceptChange{Size: true}).Want(http.StatusOK, "")
	accept(backupsapi.AcceptChange{Size: true}).Want(http.StatusConflict, "nothing to accept")
	forget := func(req backupsapi.ForgetBackups) apitest.Response {
		return r.Do(post, backupsapi.Forget.For("data").Path, req)
	}
	forget(backupsapi.ForgetBackups{}).Want(http.StatusBadRequest, "one way")
	forget(backupsapi.ForgetBackups{IDs: []string{"a1"}, All: true}).Want(http.StatusBadRequest, "one way")
	forget(backupsapi.ForgetBackups{IDs: []string{"a"}}).Want(http.StatusBadRequest, "several")
	forget(backupsapi.ForgetBackups{IDs: []string{"a2", ""}}).Want(http.StatusNotFound, "")
	forget(backupsapi.ForgetBackups{All: true, DryRun: true}).Want(http.StatusOK, "")
	forget(backupsapi.ForgetBackups{Before: time.Unix(1, 0)}).Want(http.StatusOK, "[]")
	forget(backupsapi.ForgetBackups{IDs: []string{"a3"}}).Want(http.StatusOK, "")
	forget(backupsapi.ForgetBackups{Before: time.Date(2026, 12, 2, 0, 0, 0, 0, time.UTC)}).Want(http.StatusOK, "")
	if left := apitest.Decode[[]backupsapi.ForgottenBackup](forget(backupsapi.ForgetBackups{All: true, DryRun: true})); len(left) != 1 ||
		left[0].Time.Day() != 2 {
		t.Errorf("%+v are left, want the second", left)
	}
	r.Do(http.MethodDelete, path+"?force=false", nil).Want(http.StatusConflict, "--force")
	r.Do(http.MethodDelete, path+"?force=true", nil).Want(http.StatusNoContent, "")
}
