package compose

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
)

// untagTimeout limits the removal of tags, which also follows an interrupt.
const untagTimeout = 30 * time.Second

// ownTag returns a name for the image NAME:TAG that no other deploy uses. It keeps the image until that is pinned: with containerd's
// image store, an image is gone as soon as another build takes its last name.
func (b *stackBuild) ownTag(name string) string {
	for i, one := range b.builds {
		if one.name == name {
			return fmt.Sprintf("%s:build-%s-%d", name[:strings.LastIndex(name, ":")], b.id, i)
		}
	}
	return name
}

// removeOwnTags removes the names of ownTag.
func (b *stackBuild) removeOwnTags(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), untagTimeout)
	defer cancel()
	for _, one := range b.builds {
		tag := b.ownTag(one.name)
		if _, err := b.cli.Client().ImageRemove(ctx, tag, client.ImageRemoveOptions{}); err != nil && !errdefs.IsNotFound(err) {
			fmt.Fprintf(b.cli.Err(), "Warning: cannot remove the temporary tag %s: %v\n", tag, err)
		}
	}
}
