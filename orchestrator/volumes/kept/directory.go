package kept

import "strings"

// DirectoryPrefix begins the key of a volume that stands for a directory of a project in place.
const DirectoryPrefix = "in-place-"

// IsDirectory reports whether a volume stands for a directory of a project in place.
func IsDirectory(project, volume string) bool {
	return strings.HasPrefix(volume, project+"_"+DirectoryPrefix)
}
