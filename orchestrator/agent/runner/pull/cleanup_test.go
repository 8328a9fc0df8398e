package pull

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"
)

var (
	hex        = strings.Repeat("0", 64)
	ref, alias = "app@sha256:" + hex, "app:mesh-" + hex
)

// oneImage is an engine with one image.
type oneImage struct {
	buildCache
	image   image.Summary
	removed []string
}

func (e *oneImage) ImageList(context.Context, client.ImageListOptions) (list client.ImageListResult, _ error) {
	if e.removed == nil {
		list.Items = []image.Summary{e.image}
	}
	return list, nil
}

func (e *oneImage) ImageInspect(context.Context, string, ...client.ImageInspectOption) (found client.ImageInspectResult, err error) {
	if found.ID = e.image.ID; found.ID == "" {
		err = errdefs.ErrNotFound
	}
	return found, err
}

func (e *oneImage) ImageRemove(_ context.Context, name string, _ client.ImageRemoveOptions) (client.ImageRemoveResult, error) {
	e.removed = append(e.removed, name)
	return client.ImageRemoveResult{}, nil
}

func (e *oneImage) config(t *testing.T) cleanerConfig {
	return cleanerConfig{
		Engine: func() cleanerEngine { return e }, Needed: func(context.Context, []string) ([]string, error) { return nil, nil },
		TightDisk: func() int64 { return 0 }, File: filepath.Join(t.TempDir(), "pulled"), Log: slog.New(slog.DiscardHandler),
	}
}

func runFor(t *testing.T, cfg cleanerConfig, d time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		newCleaner(cfg).Run(ctx)
	})
}

func TestOnlyOwnNamesAreRemoved(t *testing.T) {
	type names = []string
	for name, tt := range map[string]struct {
		id                  string
		pulled              bool
		tags, digests, want names
	}{
		"from a peer":                   {"config", false, names{alias}, nil, names{alias}},
		"from a peer, containerd":       {hex, false, names{alias}, names{ref}, names{alias}},
		"pulled":                        {"config", true, nil, names{ref}, names{ref}},
		"pulled, containerd":            {hex, true, names{ref}, names{ref}, names{ref}},
		"pulled, digest without a name": {hex, true, names{ref}, names{"sha256:" + hex}, names{ref}},
		"pulled, then tagged by a user": {"config", true, names{"app:1"}, names{ref}, nil},
		"built by a user":               {hex, false, names{"app:1", alias}, names{ref}, names{alias}},
		"pulled by a user":              {"config", false, names{alias}, names{ref}, nil},
		"pulled by a user, containerd":  {hex, false, names{alias, ref}, names{ref}, nil},
		"similar tag":                   {"config", false, names{"app:mesh-1"}, nil, nil},
		"dangling":                      {"config", false, nil, nil, nil},
	} {
		e := &oneImage{image: image.Summary{ID: "sha256:" + tt.id, RepoTags: tt.tags, RepoDigests: tt.digests}}
		cfg := e.config(t)
		if tt.pulled {
			newCleaner(cfg).Pull(t.Context(), "docker.io/library/app:1@sha256:"+hex, func() error { return nil }) // before a restart
		}
		if runFor(t, cfg, 3*interval); !slices.Equal(e.removed, tt.want) {
			t.Errorf("%s: removed %v, want %v", name, e.removed, tt.want)
		}
	}
}

func TestWhenImagesAreRemoved(t *testing.T) {
	for _, tt := range []struct {
		answers     string // at each check: needed, unneeded, or an error
		tight, want bool
	}{
		{"u", false, false}, {"uu", false, true}, {"u", true, false}, {"uu", true, true},
		{"nnn", true, false}, {"unu", true, false}, {"ueeu", true, false}, {"neuu", true, true},
	} {
		e := &oneImage{image: image.Summary{ID: "id", RepoTags: []string{alias}}}
		cfg, checks := e.config(t), 0
		cfg.Needed = func(context.Context, []string) ([]string, error) {
			switch checks++; tt.answers[checks-1] {
			case 'n':
				return []string{ref}, nil
			case 'e':
				return nil, errors.New("no manager")
			}
			return nil, nil
		}
		period := interval
		if tt.tight {
			period, cfg.TightDisk = intervalWhenTight, func() int64 { return 1 << 30 }
		}
		if runFor(t, cfg, time.Duration(len(tt.answers))*period+time.Second); (e.removed != nil) != tt.want {
			t.Errorf("%+v: removed %v", tt, e.removed)
		}
	}
}

func TestImagesPulledByTag(t *testing.T) {
	for name, tt := range map[string]struct{ before, pulls, tags, digests, want string }{
		"new":                      {"", "a", "app:1", ref, "app:1 " + ref},
		"moved twice":              {"", "a b", "app:1", "", "app:1"},
		"the user had the image":   {"a", "a", "app:1", ref, ""},
		"the user had the tag":     {"a", "b", "app:1", ref, ""},
		"the tag has moved on":     {"a", "b", "", ref, ref},
		"moved on with containerd": {"", "a", "", "", "a"},
		"tagged by the user":       {"", "a", "app:1 mine:1", ref, "app:1"},
	} {
		e := &oneImage{image: image.Summary{ID: tt.before, RepoTags: strings.Fields(tt.tags), RepoDigests: strings.Fields(tt.digests)}}
		cfg := e.config(t)
		for id := range strings.FieldsSeq(tt.pulls) {
			newCleaner(cfg).Pull(t.Context(), "app:1", func() error { e.image.ID = id; return nil })
		}
		if runFor(t, cfg, 3*interval); strings.Join(e.removed, " ") != tt.want {
			t.Errorf("%s: removed %v, want %q", name, e.removed, tt.want)
		}
	}
}
