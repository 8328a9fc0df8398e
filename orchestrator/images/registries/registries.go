// Package registries interprets image names and the registry errors that the engine returns. It matches the error
// messages, because the engine gives most of these errors the same status code.
package registries

import (
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/swarm"
)

// ResponseTimeout limits the wait for a registry's response. A pull-through cache responds only after it has fetched the data.
const ResponseTimeout = 120 * time.Second

// Of returns the host of an image's registry.
func Of(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.Domain(named)
}

// Same reports whether two templates have their images in one registry. Only then may credentials pass from one to the other.
func Same(a, b swarm.TaskSpec) bool {
	return a.ContainerSpec != nil && b.ContainerSpec != nil && Of(a.ContainerSpec.Image) == Of(b.ContainerSpec.Image)
}

// Denied reports whether an error says that the registry wants other credentials.
func Denied(text string) bool {
	return containsAny(text, "no basic auth credentials", "unauthorized:", "401 unauthorized", "403 forbidden", "access denied", "denied:")
}

// Missing reports whether an error says that the registry does not have the image, or not for this platform.
func Missing(text string) bool {
	return containsAny(text, "manifest unknown", "not found: manifest", "name unknown", "repository name not known", "no matching manifest") ||
		// containerd's image store
		containsAny(text, "no match for platform") || containsAny(text, "failed to resolve reference") && strings.HasSuffix(text, ": not found")
}

// Unreachable reports whether the engine has waited in vain for a name server or a connection, as it does without internet access. took is
// the time until the error. Quick failures do not count, because it costs nothing to repeat them.
func Unreachable(text string, took time.Duration) bool {
	return took > 2*time.Second && !containsAny(text, "connection refused") &&
		containsAny(text, "dial tcp", "client.timeout exceeded", "context deadline exceeded")
}

func containsAny(text string, parts ...string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
}
