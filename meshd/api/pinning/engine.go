package pinning

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// ownImage is an image of this manager's engine.
type ownImage struct {
	ID, Created               string
	Os, Architecture, Variant string
	Config, RootFS            json.RawMessage
	RepoTags, RepoDigests     []string
	Identity                  struct{ Pull, Build []struct{ Repository string } }
	// knowsPulls is set if the engine reports Identity.
	knowsPulls bool
	// twin is the digest of the image that was last pinned under the name, if it has the same content and the engine still has it.
	twin string
}

// inspect returns the image with a valid name or an ID.
func (p *Pinner) inspect(ctx context.Context, ref string) (*ownImage, error) {
	version, _, err := p.engine.Versions(ctx)
	if err != nil {
		return nil, err
	}
	own := &ownImage{knowsPulls: !version.Less(wire.V(1, 53))}
	if err := p.engine.Image(ctx, ref, own); err != nil {
		return nil, err
	}
	return own, nil
}

// findTwin sets own.twin. It asks the engine, because the store learns only after minutes that a user has removed the copies.
func (p *Pinner) findTwin(ctx context.Context, s *store.Store, n sources.Name, own *ownImage) error {
	var last *store.Image
	s.View(func(v *store.View) { last = latest(v, n) })
	if last == nil || last.Digest == own.ID || last.Content != own.content() || !last.Unused.IsZero() {
		return nil
	}
	alias, err := transfer.Alias(last.Key())
	if err != nil {
		return err
	}
	if _, err = p.inspect(ctx, alias); err == nil {
		own.twin = last.Digest
	} else if fault.Of(err).Status != http.StatusNotFound {
		return err
	}
	return nil
}

func (i *ownImage) content() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q %s %s", i.Os, i.Architecture, i.Variant, i.Config, i.RootFS)))
}

// hasDigest reports whether the image is the one with a registry's digest.
func (i *ownImage) hasDigest(digest string) bool {
	return slices.ContainsFunc(i.RepoDigests, func(ref string) bool { return sources.Parse(ref).Digest == digest })
}

func (i *ownImage) hasTagIn(repository string) bool {
	return slices.ContainsFunc(i.RepoTags, func(ref string) bool { return sources.Parse(ref).Repository == repository })
}

// fromRegistry reports whether the image was pulled from a repository or pushed to it, and whether the engine tells that at all.
func (i *ownImage) fromRegistry(repository string) (from, known bool) {
	same := func(ref string) bool { return sources.Parse(ref).Repository == repository }
	if !i.hasDigest(i.ID) { // containerd's image store lists a digest for every image, and that is its ID
		return slices.ContainsFunc(i.RepoDigests, same), true
	}
	if len(i.Identity.Build) > 0 && len(i.Identity.Pull) > 0 { // it was pushed, or only used in FROM, which BuildKit records as a pull
		return false, false
	}
	return slices.ContainsFunc(i.Identity.Pull, func(p struct{ Repository string }) bool { return same(p.Repository) }), i.knowsPulls
}

// mayBeStale reports whether the image seems to be a copy from a registry, which may have a newer one. If the engine does not tell, a
// name with the host of a registry counts as such.
func (i *ownImage) mayBeStale(repository string) bool {
	from, known := i.fromRegistry(repository)
	return from || !known && registries.Of(repository) != "docker.io"
}

func (i *ownImage) neverPulled(repository string) bool {
	from, known := i.fromRegistry(repository)
	return known && !from
}

func (i *ownImage) built() time.Time {
	at, _ := time.Parse(time.RFC3339Nano, i.Created) // the time is optional
	return at.UTC()
}

// record returns what pinning the image under a name adds to the store. If the image has a twin, it is that one:
// BuildKit gives each build another ID, even if all steps were cached.
func (i *ownImage) record(v *store.View, n sources.Name, self string) *store.Image {
	pin, last := store.ImagePin{At: time.Now().UTC(), NodeID: self}, latest(v, n)
	if last != nil && !pin.At.After(last.Tags[n.Tag].At) { // the clocks of managers differ
		pin.At = last.Tags[n.Tag].At.Add(time.Millisecond)
	}
	o := &store.Image{
		Repository: n.Repository, Digest: i.ID, Tags: map[string]store.ImagePin{n.Tag: pin}, Holders: []string{self},
		Platform: swarm.Platform{OS: i.Os, Architecture: i.Architecture}, Built: i.built(), Content: i.content(),
	}
	if i.twin != "" {
		o.Digest, o.Holders = i.twin, nil
	}
	return o
}

// printable prepares a text from an image or a node for a message.
func printable(text string) string {
	return protocol.Printable(protocol.Truncate(text, protocol.MaxName))
}
