// Package pinning resolves an image tag to a fixed image when a service is deployed. That image comes from a registry, or exists only in
// the cluster.
//
// Docker's clients look up the digest of a tag, and write it into the service's spec. The lookup itself stores nothing (lookup.go). If it
// has returned an image of this manager's engine, [Pinner.Prepare] records that image when the spec arrives. From then on,
// meshd/features/images decides which nodes keep a copy of the image.
//
// If the registry is down or denies access, a local image could be a downgrade. The lookup then does not choose the local image if a
// service runs that tag from the registry, or if the manager has pulled it from there. "meshctl image push --cluster" overrides this rule.
package pinning

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/store"
)

// Pinner answers lookups, and records images that no registry has.
type Pinner struct {
	// Credentials has the credential helpers for registries. It may be nil.
	Credentials *credentials.Helpers
	// Offline keeps Admit from asking a registry.
	Offline bool

	node   member.Node
	engine *engine.Engine
	log    *slog.Logger

	mu      sync.Mutex
	choices map[choiceKey]choice
}

// New returns a Pinner.
func New(node member.Node, e *engine.Engine, log *slog.Logger) *Pinner {
	return &Pinner{node: node, engine: e, log: log, choices: map[choiceKey]choice{}}
}

// Image is what a service needs to know of a pinned image.
type Image struct {
	// Ref has the name, the tag and the digest.
	Ref       string
	Platforms []swarm.Platform
}

// Pin records an image of this manager's engine under a name, without asking a registry. If id is empty, it is the image with that name.
func (p *Pinner) Pin(ctx context.Context, c member.Control, name, id string) (Image, error) {
	image, o, err := p.describe(ctx, c, name, id)
	if err != nil {
		return Image{}, err
	}
	return image, p.save(ctx, c, o)
}

// Preview returns what Pin would. As after a lookup, the image is recorded only when a service names it.
func (p *Pinner) Preview(ctx context.Context, c member.Control, name, id string) (Image, error) {
	image, o, err := p.describe(ctx, c, name, id)
	if err == nil {
		p.remember(ctx, sources.Parse(image.Ref), choice{local: o})
	}
	return image, err
}

// Local returns the reference that a tag stands for if no registry may be asked, or "" if the cluster has no such image. As after a
// lookup, the image is recorded only when a service names it.
func (p *Pinner) Local(ctx context.Context, c member.Control, name string) (string, error) {
	n, err := parseTag(name)
	if err != nil {
		return "", err
	}
	ch := p.chooseLocal(ctx, c, n, nil)
	switch {
	case ch.local != nil:
		n.Digest = ch.local.Digest
		p.remember(ctx, n, choice{local: ch.local}) // the user needs no note about what they have asked for
		return n.Tagged() + "@" + n.Digest, nil
	case ch.note != "":
		return "", fault.New(http.StatusConflict, "it %s", ch.note)
	}
	return "", nil
}

func parseTag(name string) (sources.Name, error) {
	n := sources.Parse(name)
	if n.Tag == "" || n.Digest != "" {
		return n, fault.Invalid("invalid name of an image: %.200q; use NAME or NAME:TAG", name)
	}
	return n, nil
}

func (p *Pinner) describe(ctx context.Context, c member.Control, name, id string) (_ Image, o *store.Image, err error) {
	n, err := parseTag(name)
	if err != nil {
		return Image{}, nil, err
	}
	self := p.node.Status().NodeID
	if err := CheckName(ctx, c, name); err != nil {
		return Image{}, nil, err
	}
	own, err := p.inspect(ctx, cmp.Or(id, n.Tagged()))
	if err == nil && access.UserOf(ctx).Restricted() && !own.hasTagIn(n.Repository) {
		err = fault.New(http.StatusNotFound, "No such image: %s", id)
	}
	if err == nil {
		err = p.findTwin(ctx, c.Store(), n, own)
	}
	if err != nil {
		return Image{}, nil, err
	}
	c.Store().View(func(v *store.View) {
		o = own.record(v, n, self)
		err = CheckPlatform(v, n, o)
	})
	return Image{Ref: n.Tagged() + "@" + o.Digest, Platforms: sources.Platforms(o)}, o, err
}

// CheckName returns an error unless the user may give an image a name.
func CheckName(ctx context.Context, c member.Control, name string) (err error) {
	if u := access.UserOf(ctx); u.Restricted() {
		c.Store().View(func(v *store.View) { _, err = allow.ImageName(v, u, name) })
	}
	return err
}

// Prepare records the image of a spec that is about to be stored, if a lookup has chosen one that no registry has. It returns
// notes for the user about the choice.
func (p *Pinner) Prepare(ctx context.Context, c member.Control, s *swarm.ServiceSpec) ([]string, error) {
	n := sources.Parse(sources.ImageOf(&s.TaskTemplate))
	ch := p.recall(ctx, n)
	var err error
	switch {
	case ch.local != nil:
		var stored bool
		err = lookup.View(c.Store(), func(v *store.View) error {
			stored = justSaved(v, n, ch.local)
			return CheckPlatform(v, n, ch.local)
		})
		if err == nil && !stored {
			err = p.save(ctx, c, ch.local)
		}
	case ch.published:
		err = store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
			if o := tx.Image(n.Key()); o != nil {
				tx.Remove(o)
			}
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	_ = member.Effect(ctx, c, func(context.Context) error { p.consume(ctx, n); return nil }) // a dry run leaves it to the deploy
	if ch.note == "" || n.Digest == "" && p.engine.FailedLookup(n.Tagged()) == nil {         // the latter note is for an earlier command
		return nil, nil
	}
	err = member.Effect(ctx, c, func(context.Context) error { // "docker stack deploy" drops the notes for new services
		p.log.Info("image chosen", "service", s.Name, "choice", ch.note)
		return nil
	})
	return []string{fmt.Sprintf("service %s %s", s.Name, ch.note)}, err
}

// justSaved reports whether an image has been saved for the same tag a moment ago, as for the last service of a stack.
func justSaved(v *store.View, n sources.Name, o *store.Image) bool {
	last := latest(v, n)
	if last == nil || last.Key() != o.Key() || !last.Unused.IsZero() || len(o.Holders) > 0 && !slices.Contains(last.Holders, o.Holders[0]) {
		return false
	}
	was, is := last.Tags[n.Tag], o.Tags[n.Tag]
	return was.NodeID == is.NodeID && time.Since(was.At).Abs() < time.Second
}

// CheckPlatform returns an error if no node can run an image.
func CheckPlatform(v *store.View, n sources.Name, o *store.Image) error {
	have := map[string]bool{}
	for _, node := range v.Nodes() {
		if sources.RunsOn(o, node) {
			return nil
		}
		have[node.Description.Platform.OS+"/"+node.Description.Platform.Architecture] = true
	}
	return fault.Invalid("image %s is built for %s, but the nodes are %s: build it for them with --platform, or on a manager",
		n.Tagged(), printable(o.Platform.OS+"/"+o.Platform.Architecture), printable(strings.Join(slices.Sorted(maps.Keys(have)), ", ")))
}

// save stores an image, or adds its tags and holders to the stored one. A holder can only be this manager, whose engine then gets a tag
// that protects the image from the next build.
func (p *Pinner) save(ctx context.Context, c member.Control, o *store.Image) error {
	if len(o.Holders) > 0 {
		if err := member.Effect(ctx, c, func(ctx context.Context) error { return p.protect(ctx, o) }); err != nil {
			return fmt.Errorf("keep the image %s: %w", o.Key(), err)
		}
	}
	add := func(tx *store.Tx) error {
		old := tx.Image(o.Key())
		next := *cmp.Or(old, o)
		next.Unused, next.Tags = time.Time{}, map[string]store.ImagePin{}
		maps.Copy(next.Tags, cmp.Or(old, o).Tags)
		for tag, pin := range o.Tags {
			if pin.At.After(next.Tags[tag].At) {
				next.Tags[tag] = pin
			}
		}
		if len(o.Holders) > 0 && !slices.Contains(next.Holders, o.Holders[0]) {
			next.Holders = slices.Concat(o.Holders, next.Holders)
		}
		if old == nil {
			tx.Create(&next)
		} else {
			tx.Update(&next)
		}
		return nil
	}
	if err := store.Transact(ctx, c.Store(), c, add); !errors.Is(err, store.ErrExists) {
		return err
	}
	return store.Transact(ctx, c.Store(), c, add) // another request has just created it
}

func (p *Pinner) protect(ctx context.Context, o *store.Image) error {
	alias, err := transfer.Alias(o.Key())
	if err != nil {
		return err
	}
	n := sources.Parse(alias)
	if own, err := p.inspect(ctx, alias); err == nil && own.ID == o.Digest {
		return nil
	}
	return p.engine.Do(ctx, http.MethodPost, "/images/"+o.Digest+"/tag?"+url.Values{"repo": {n.Repository}, "tag": {n.Tag}}.Encode(), nil)
}

// latest returns the image that was last pinned under a tag, or nil if there is none.
func latest(v *store.View, n sources.Name) *store.Image { return sources.Tags(v)[n.Tagged()] }
