package backups

import (
	"path"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/orchestrator/store"
)

func showTarget(r member.Request, _ endpoint.None) (backupsapi.BackupTarget, error) {
	return describeTarget(r.Control, target.Setting{})
}

func setTarget(r member.Request, req backupsapi.SetBackupTarget) (backupsapi.BackupTarget, error) {
	next := store.BackupTarget{Folder: req.Folder, S3: req.S3, Password: req.Password}
	setting, err := targetOf(r.Control).Set(r.Context(), next, target.Consent{Force: req.Force, New: req.New})
	if err != nil {
		return backupsapi.BackupTarget{}, err
	}
	return describeTarget(r.Control, setting)
}

func removeTarget(r member.Request, _ endpoint.None) (endpoint.None, error) {
	return endpoint.None{}, targetOf(r.Control).Unset(r.Context(), wire.IsSet(r.Request, "force"))
}

func showPassword(r member.Request, _ endpoint.None) (backupsapi.TargetPassword, error) {
	t, _, err := storedTarget(r.Control)
	if err != nil {
		return backupsapi.TargetPassword{}, err
	}
	targetOf(r.Control).NoteSaved(r.Context(), t.Password)
	return backupsapi.TargetPassword{Password: t.Password}, nil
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

func describeTarget(c member.Control, s target.Setting) (backupsapi.BackupTarget, error) {
	t, repositories, err := storedTarget(c)
	if err != nil {
		return backupsapi.BackupTarget{}, err
	}
	out := backupsapi.BackupTarget{Place: t.Folder, Repositories: []backupsapi.Repository{}, Generated: s.Generated, Warnings: s.Warnings}
	if t.S3 != nil {
		out.Place, out.Endpoint = "s3://"+path.Join(t.S3.Bucket, t.S3.Folder), t.S3.Endpoint
	}
	for _, r := range repositories {
		out.Repositories = append(out.Repositories, backupsapi.Repository{
			Path: r.Path, Volume: r.Volume, Newest: r.Newest.Time, Checked: r.Check.At,
			Checking: r.CheckAsked > 0, CheckError: r.Check.Error, PruneError: r.Prune.Error,
		})
	}
	return out, nil
}
