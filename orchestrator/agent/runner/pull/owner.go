package pull

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"

	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
)

// Pull calls pull, and records what that has added to the engine. If ref has a digest, the engine must lack the image.
//
// The entry for a pull by digest is REPOSITORY@DIGEST. For a tag it is ID=REPOSITORY@ID, and also ID=REPOSITORY:TAG unless the user had
// the tag before.
func (c *cleaner) Pull(ctx context.Context, ref string, pull func() error) error {
	n := sources.Parse(ref)
	if n.Digest != "" {
		err := pull()
		if err == nil {
			c.pulled.add(n.Key())
		}
		return err
	}
	before, err := c.cfg.Engine().ImageInspect(ctx, ref)
	if err != nil && !errdefs.IsNotFound(err) {
		return pull()
	}
	if err := pull(); err != nil {
		return err
	}
	if after, err := c.cfg.Engine().ImageInspect(ctx, ref); err == nil && after.ID != before.ID {
		entries := []string{after.ID + "=" + n.Repository + "@" + after.ID}
		if before.ID == "" || c.pulled.all()[before.ID+"="+n.Tagged()] {
			entries = append(entries, after.ID+"="+n.Tagged())
		}
		c.pulled.add(entries...)
	}
	return nil
}

// share is meshd's part of one image.
type share struct {
	id string
	// names can be removed without taking anything from the user, unless the cluster needs one of refs.
	names, refs []string
	// entries are those of the record that are about the image.
	entries []string
}

func shareOf(img image.Summary, pulled map[string]bool) share {
	s := share{id: img.ID}
	for entry := range pulled {
		if ref, ok := strings.CutPrefix(entry, img.ID+"="); ok {
			if s.entries = append(s.entries, entry); strings.Contains(ref, "@") {
				s.refs = append(s.refs, ref)
			}
		}
	}
	byTag, usersTag, digests := len(s.entries) > 0, false, slices.Clone(img.RepoDigests)
	for _, name := range img.RepoTags {
		switch ref, alias := transfer.Pinned(name); {
		case alias:
			s.add(name, ref)
		case pulled[img.ID+"="+name]:
			s.add(name, name)
		case !strings.Contains(name, "@"):
			usersTag = usersTag || name != "<none>:<none>"
		case !pulled[name]:
			return share{} // the user has pulled it by digest into containerd's store
		case !slices.Contains(digests, name):
			digests = append(digests, name)
		}
	}
	if usersTag {
		return s
	}
	for _, name := range digests {
		switch {
		case pulled[name]:
			s.add(name, name)
			s.entries = append(s.entries, name)
		case name == "<none>@<none>", strings.HasSuffix(name, img.ID): // containerd's store derives these from the tags, some without a name
		case slices.Contains(s.refs, sources.Parse(name).Repository+"@"+img.ID) && byTag:
			s.add(name, name)
		default:
			return share{}
		}
	}
	if byTag && len(s.names) == 0 { // the tag has moved on
		s.names = []string{img.ID}
	}
	return s
}

func (s *share) add(name, ref string) { s.names, s.refs = append(s.names, name), append(s.refs, ref) }
