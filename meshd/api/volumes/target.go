package volumes

import (
	"net/http"
	"path"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/backups/target"
)

func showTarget(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	return replyTarget(w, c, target.Setting{})
}

func setTarget(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req report.SetBackupTarget
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	setting, err := c.Vault().Set(r.Context(), store.BackupTarget{Folder: req.Folder, S3: req.S3, Password: req.Password}, target.Consent{Force: req.Force, New: req.New})
	if err != nil {
		return err
	}
	return replyTarget(w, c, setting)
}

func removeTarget(w http.ResponseWriter, r *http.Request, c member.Control) error {
	err := c.Vault().Unset(r.Context(), wire.IsSet(r, "force"))
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// targetPassword returns the password. Its method is POST, so that it is audited and closed to clients that may only read.
func targetPassword(w http.ResponseWriter, r *http.Request, c member.Control) error {
	t, _, err := storedTarget(c)
	if err == nil {
		c.Vault().NoteSaved(r.Context(), t.Password)
		wire.Reply(w, http.StatusOK, map[string]string{"Password": t.Password})
	}
	return err
}

func storedTarget(c member.Control) (t *store.BackupTarget, repositories []*store.Repository, err error) {
	err = lookup.View(c.Store(), func(v *store.View) error {
		if v.Cluster() == nil || v.Cluster().BackupTarget == nil {
			return target.ErrNoTarget
		}
		t, repositories = v.Cluster().BackupTarget, v.Repositories()
		return nil
	})
	return t, repositories, err
}

func replyTarget(w http.ResponseWriter, c member.Control, s target.Setting) error {
	t, repositories, err := storedTarget(c)
	if err != nil {
		return err
	}
	out := report.BackupTarget{Place: t.Folder, Repositories: []report.Repository{}, Generated: s.Generated, Warnings: s.Warnings}
	if t.S3 != nil {
		out.Place, out.Endpoint = "s3://"+path.Join(t.S3.Bucket, t.S3.Folder), t.S3.Endpoint
	}
	for _, r := range repositories {
		out.Repositories = append(out.Repositories, report.Repository{
			Path: r.Path, Volume: r.Volume, Newest: r.Newest.Time, Checked: r.Check.At, Checking: r.CheckAsked > 0, CheckError: r.Check.Error, PruneError: r.Prune.Error,
		})
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}
