// Package kept builds and parses the names of kept volumes. The cluster creates such a volume for a service whose spec
// names no volume for its data. For example:
//
//	db.1.at.var-lib-postgresql-data   holds what slot 1 of the service db writes to an image's VOLUME or an anonymous volume
//	db.bind-mounts                    is empty, and keeps the service on the node where it has written to a bind mount
//
// The part after the service and the slot is called the key. A name fully describes its mount. The name is therefore
// enough when a service is deployed again, or when a backup is restored in another cluster.
package kept

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// Binds is the key of the volume that stands for the bind mounts of a service.
const Binds = "bind-mounts"

// Slot stands for the slot in the source of a mount.
const Slot = "{{.Task.Slot}}"

// MaxKey leaves room in a file name for the service, the slot, and the suffix of an old copy.
const MaxKey = 140

const atPath = "at."

// KeyOf returns the key for a clean, absolute path in a container. A slash becomes a dash, and other signs an underscore with their code.
func KeyOf(target string) string {
	key := []byte(atPath)
	for _, b := range []byte(strings.TrimPrefix(target, "/")) {
		switch {
		case b == '/':
			key = append(key, '-')
		case b == '.', '0' <= b && b <= '9', 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z':
			key = append(key, b)
		default:
			key = fmt.Appendf(key, "_%02x", b)
		}
	}
	return string(key)
}

// TargetOf reverts KeyOf. It returns "" for other texts.
func TargetOf(key string) string {
	target, err := url.PathUnescape(strings.NewReplacer("-", "/", "_", "%").Replace(strings.Replace(key, atPath, "/", 1)))
	if err != nil || len(key) > MaxKey || !isClean(target) || KeyOf(target) != key {
		return ""
	}
	return target
}

// Volume is a kept volume.
type Volume struct {
	// Slot is a number, the ID of a global task's node, or "" if all replicas have this volume.
	Service, Slot, Key string
}

// Name returns the name of the volume.
func (v Volume) Name() string {
	if v.Slot == "" {
		return v.Service + "." + v.Key
	}
	return v.Service + "." + v.Slot + "." + v.Key
}

var name = regexp.MustCompile(`^([^.]+)\.(?:([0-9a-z]+)\.)?(at\..+|` + Binds + `)$`)

// Parse reverts Volume.Name. It returns false for the names of other volumes.
func Parse(volume string) (Volume, bool) {
	parts := name.FindStringSubmatch(volume)
	if parts == nil {
		return Volume{}, false
	}
	v := Volume{Service: parts[1], Slot: parts[2], Key: parts[3]}
	return v, v.Key == Binds || v.Slot != "" && TargetOf(v.Key) != ""
}

// IsAnchor reports whether a volume only stands for bind mounts.
func IsAnchor(volume string) bool { return strings.HasSuffix(volume, "."+Binds) }
