package sources

import (
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	// awaitDeploy is how long a pinned image has its copies although no service uses it.
	awaitDeploy = time.Hour
	// Retention is how long managers remember an image that is not used.
	Retention = 24 * time.Hour
)

// Name has the parts of a reference to an image. Tag and Digest may be empty.
type Name struct{ Repository, Tag, Digest string }

// Parse splits a reference. The tag is "latest" if it has neither tag nor digest. An invalid reference gives the zero Name.
func Parse(image string) Name {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return Name{}
	}
	out := Name{Repository: reference.FamiliarName(named)}
	if t, ok := reference.TagNameOnly(named).(reference.Tagged); ok {
		out.Tag = t.Tag()
	}
	if d, ok := named.(reference.Digested); ok {
		out.Digest = d.Digest().String()
	}
	return out
}

// Key identifies an image, as store.Image.Key does. It includes the repository, because registries grant access by repository.
// Without a digest, the tag identifies it.
func (n Name) Key() string {
	if n.Digest == "" {
		return n.Tagged()
	}
	return n.Repository + "@" + n.Digest
}

// Tagged returns the reference without its digest.
func (n Name) Tagged() string { return n.Repository + ":" + n.Tag }

// ImageOf returns the image of a template, or "" if it has none.
func ImageOf(t *swarm.TaskSpec) string {
	if t.ContainerSpec == nil {
		return ""
	}
	return t.ContainerSpec.Image
}

// in reports whether a spec, which may be nil, names the image.
func (n Name) in(s *store.Spec) bool {
	return s != nil && strings.HasSuffix(ImageOf(&s.Template), n.Digest) && Parse(ImageOf(&s.Template)).Key() == n.Key()
}

// UsedImages returns the keys of the images that a task, or a current or earlier version of a service, names.
func UsedImages(v *store.View) map[string]bool {
	images := map[string]bool{}
	for _, s := range v.Services() {
		images[ImageOf(&s.Spec.TaskTemplate)] = true
		if s.PreviousSpec != nil {
			images[ImageOf(&s.PreviousSpec.TaskTemplate)] = true
		}
		for _, version := range v.SpecsOf(s.ID) {
			images[ImageOf(&version.Template)] = true
		}
	}
	for _, r := range v.Revisions() {
		images[ImageOf(&r.Spec.TaskTemplate)] = true
	}
	keys := map[string]bool{}
	for image := range images {
		keys[Parse(image).Key()] = true
	}
	return keys
}

// Needed answers protocol.ImageNeeded.
func Needed(v *store.View, images []string) (reply protocol.ImageReply) {
	used, tagged := UsedImages(v), map[*store.Image]bool{}
	for _, o := range Tags(v) { // the next deploy may name the tag
		tagged[o] = true
	}
	for _, image := range images {
		key := Parse(image).Key()
		if o := v.Image(key); used[key] || o != nil && (WantsCopies(o, used) || tagged[o]) {
			reply.Needed = append(reply.Needed, image)
		}
	}
	return reply
}

// Tags returns the image that was last pinned under each tag, by Name.Tagged.
func Tags(v *store.View) map[string]*store.Image {
	out := map[string]*store.Image{}
	for _, o := range v.Images() {
		for tag, pin := range o.Tags {
			name := Name{Repository: o.Repository, Tag: tag}.Tagged()
			if other := out[name]; other == nil || pin.At.After(other.Tags[tag].At) {
				out[name] = o
			}
		}
	}
	return out
}

// WantsCopies reports whether an image is in use, or was pinned so recently that a deploy may follow. used is from UsedImages.
func WantsCopies(o *store.Image, used map[string]bool) bool {
	return used[o.Key()] || time.Since(o.Pinned()) < awaitDeploy
}

// Available returns the holders of an image that are not down.
func Available(v *store.View, o *store.Image) []string {
	return slices.DeleteFunc(slices.Clone(o.Holders), func(id string) bool { return !Serves(v.Node(id)) })
}

// Serves reports whether a node, which may be nil, can send and receive images.
func Serves(n *store.Node) bool { return placement.Reached(n) && !n.Stopping }

// IsManager reports whether the spec of a node makes it a manager.
func IsManager(n *store.Node) bool { return n.Spec.Role == swarm.NodeRoleManager }

// HasTask reports whether a task with the image is assigned to a node and has not ended.
func HasTask(v *store.View, node string, image Name) bool {
	for t := range v.EachTaskOnNode(node) {
		if tasklife.Placed(t) && !tasklife.Ended(t) && image.in(v.Spec(t.ServiceID, t.SpecVersion)) {
			return true
		}
	}
	return false
}

// TaskNodes returns the nodes that have or had tasks of the services with an image. The value is true if the node has got the image.
func TaskNodes(v *store.View, image Name) map[string]bool {
	nodes := map[string]bool{}
	for _, s := range v.Services() {
		for _, version := range v.SpecsOf(s.ID) {
			if !image.in(version) {
				continue
			}
			for t := range v.EachTaskOfService(s.ID) {
				if t.NodeID != "" {
					nodes[t.NodeID] = nodes[t.NodeID] || t.SpecVersion == version.Number && prepared(t)
				}
			}
		}
	}
	return nodes
}

func prepared(t *store.Task) bool {
	c := t.Status.ContainerStatus
	return t.Status.State == swarm.TaskStateReady || tasklife.Started(t) || c != nil && c.ContainerID != ""
}

// Platforms returns the platforms for the placement of tasks with an image, as Docker's client writes them.
func Platforms(o *store.Image) []swarm.Platform {
	if o.Platform.Architecture == "arm" { // nodes report variants such as armv7l
		return []swarm.Platform{{OS: o.Platform.OS}}
	}
	return []swarm.Platform{o.Platform}
}

// RunsOn reports whether an image is for the platform of a node.
func RunsOn(o *store.Image, n *store.Node) bool { return placement.OnPlatform(Platforms(o), n) }
