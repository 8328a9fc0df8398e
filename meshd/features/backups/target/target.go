package target

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// ownDir has all files that are not restic's. No repository begins with an underscore.
	ownDir     = "_meshd/"
	markerFile = ownDir + "target.json"
	// maxSmall limits all files but data and indexes, in bytes.
	maxSmall = 64 << 10
	// Limits of a password in bytes.
	minPassword, maxPassword = 12, 1024
	// maxFormer limits store.Cluster.FormerTargets.
	maxFormer = 16
)

// marker is the content of markerFile.
type marker struct {
	ID string
	// Check tells whether a password is the right one.
	Check string
}

func (t target) marker(ctx context.Context) (m marker, err error) {
	data, err := filestore.Read(ctx, t.files, markerFile, maxSmall)
	if err == nil && (json.Unmarshal(data, &m) != nil || !validPath(m.ID)) {
		err = fmt.Errorf("the file %s of the backup target is damaged", markerFile)
	}
	return m, err
}

// verify returns an error if the files are not those of the target, for example because a file system is not mounted.
func (t target) verify(ctx context.Context) error {
	switch m, err := t.marker(ctx); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the backup target is not mounted or was emptied: %w", err)
	case err != nil:
		return fmt.Errorf("read the backup target: %w", err)
	case m.ID != t.ID:
		return errors.New(`another backup target is in the place of this swarm's: to use it, run "meshctl volume target set"`)
	}
	return nil
}

// Setting is the result of Set.
type Setting struct {
	// Generated is set if the password is a new random one.
	Generated bool
	Warnings  []string
}

// Consent is what a user allows Set to do.
type Consent struct {
	// Force lets it lose the password of existing backups.
	Force bool
	// New lets it start an empty target where the cluster has had one.
	New bool
}

// Set tests a target from all managers, makes it that of the cluster, and reads which backups it has. Without a password, it keeps the
// present one or generates the first.
func (s *Server) Set(ctx context.Context, wanted store.BackupTarget, may Consent) (out Setting, err error) {
	old, _ := s.current()
	out.Generated = wanted.Password == "" && old.Password == ""
	var known string
	if out.Generated {
		known = label.Unsaved
	} else if wanted.Password != "" {
		known = label.Saved
	}
	wanted.Password = cmp.Or(wanted.Password, old.Password, rand.Text())
	if err := cmp.Or(filestore.Check(wanted.Folder, wanted.S3), checkPassword(wanted.Password)); err != nil {
		return out, rpc.Errorf(errdefs.ErrInvalidArgument, "%v", err)
	}
	t := newTarget(wanted)
	m, exists, err := s.identify(ctx, &t, old)
	if err != nil {
		return out, rpc.Errorf(errdefs.ErrInvalidArgument, "%v", err)
	}
	if !exists && !may.New && s.knows(t, old) {
		return out, rpc.Errorf(errdefs.ErrConflict, "the backup target that was in %s is not mounted or was emptied: bring it back, or add --new to start without its backups", t.place())
	}
	var leaves bool
	s.cfg.Store.View(func(view *store.View) {
		leaves, err = t.ID != old.ID && hasBackups(view), mayReplace(view, t.BackupTarget, may.Force)
	})
	if err != nil {
		return out, err
	}
	if out.Warnings, err = s.probe(ctx, t, exists); err == nil && !exists {
		err = t.files.Put(ctx, markerFile, encode(m))
	}
	if err != nil {
		return out, rpc.Errorf(errdefs.ErrInvalidArgument, "the target does not work: %v", err)
	}
	if err := s.replace(ctx, old, t.BackupTarget, known, may.Force); err != nil {
		return out, err
	}
	if leaves {
		out.Warnings = append(out.Warnings, "this is another target, so the swarm no longer sees the backups that it had in "+old.place())
	}
	if err := s.Refresh(ctx); err != nil {
		out.Warnings = append(out.Warnings, "not all of its backups could be listed: "+err.Error())
	}
	return out, nil
}

// knows reports whether t is in the place of the present target, or of a former one with backups.
func (s *Server) knows(t, present target) (known bool) {
	resolved, _ := filepath.EvalSymlinks(t.Folder) // empty after an error
	same := func(place string) bool { return place == t.place() || t.S3 == nil && place == resolved }
	s.cfg.Store.View(func(view *store.View) { known = slices.ContainsFunc(view.Cluster().FormerTargets, same) })
	return known || same(present.place())
}

// checkPassword refuses what restic would read differently from a file, which it trims.
func checkPassword(p string) error {
	if len(p) < minPassword || len(p) > maxPassword || p != strings.TrimSpace(p) || strings.ContainsFunc(p, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return fmt.Errorf("the password must be one line of %d to %d characters, without spaces at its ends", minPassword, maxPassword)
	}
	return nil
}

// identify sets the ID of t, and returns the marker that it has or should get.
func (s *Server) identify(ctx context.Context, t *target, old target) (m marker, exists bool, err error) {
	found, err := t.marker(ctx)
	if exists = err == nil; !exists && !errors.Is(err, fs.ErrNotExist) {
		return m, false, err
	}
	t.ID = cmp.Or(found.ID, store.NewID())
	m = marker{t.ID, s.keyOf(*t).derive("check").fingerprint()}
	switch {
	case m == found:
		return m, true, nil
	case t.ID == old.ID:
		return m, true, errors.New("the password of a target cannot be changed: use a new folder for a new password")
	case exists:
		return m, true, fmt.Errorf("the target already has another password: pass it with --password-file. If it has no backups, you can remove its file %s instead", markerFile)
	}
	used := false
	if err = t.files.List(ctx, listsDir, 1, func(string, int64) { used = true }); used {
		err = fmt.Errorf("the target has backups, but its file %s is missing: bring that back, or use another folder", markerFile)
	} else if t.S3 == nil && errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("folder %q does not exist on this manager: mount it, or create it on a file system that all managers share", t.Folder)
	}
	return m, false, err
}

// Unset leaves the cluster without a target. The files stay. force allows it to lose the password of existing backups.
func (s *Server) Unset(ctx context.Context, force bool) error {
	old, err := s.current()
	if err == nil {
		err = s.replace(ctx, old, store.BackupTarget{}, "", force)
	}
	if err != nil {
		return err
	}
	return s.Refresh(ctx)
}

// replace stores a target, or none if it is zero. known is the new value of label.BackupPassword, or empty.
func (s *Server) replace(ctx context.Context, old target, t store.BackupTarget, known string, force bool) error {
	return s.transact(ctx, old, func(tx *store.Tx) error {
		if err := mayReplace(tx.View, t, force); err != nil {
			return err
		}
		next := *tx.Cluster()
		former := slices.DeleteFunc(slices.Clone(next.FormerTargets), func(place string) bool { return place == old.place() })
		if old.ID != "" && hasBackups(tx.View) {
			former = append(former, old.place())
		}
		next.FormerTargets = former[max(len(former)-maxFormer, 0):]
		t.Daily = true
		if next.BackupTarget = &t; t.ID == "" {
			next.BackupTarget = nil
		}
		if known != "" {
			markPassword(&next, known)
		}
		tx.Update(&next)
		return nil
	})
}

func mayReplace(view *store.View, t store.BackupTarget, force bool) error {
	old := view.Cluster().BackupTarget
	if force || old == nil || old.Password == t.Password || !hasBackups(view) {
		return nil
	}
	return rpc.Errorf(errdefs.ErrConflict, `the swarm would forget the password of its present backups: save it with "meshctl volume target password", then add --force`)
}

func hasBackups(view *store.View) bool {
	return slices.ContainsFunc(view.Repositories(), func(r *store.Repository) bool { return r.Newest.ID != "" })
}
