package kept

import (
	"path"
	"regexp"

	"github.com/moby/moby/api/types/mount"
)

var (
	// systemPath matches the paths of a node that belong to its system.
	systemPath = regexp.MustCompile(`^/((dev|proc|sys|run|var/run|var/log|lib/modules|usr/lib/modules|var/lib/docker)(/.*)?|etc|tmp|` +
		`etc/(localtime|timezone|passwd|group|hosts|hostname|machine-id|os-release|resolv\.conf|ssl/certs)|)$`)
	// scratchPath matches the standard places for files that a program can do without.
	scratchPath = regexp.MustCompile(`^/((run|var/run|var/log|var/cache)(/.*)?|tmp|var/tmp)$`)
	// logOrCache matches the paths that are named as such directories usually are.
	logOrCache = regexp.MustCompile(`/\.?(logs?|cache)(/|$)`)
	// logFile matches the files in a directory for logs that are named as logs, also after a rotation.
	logFile = regexp.MustCompile(`/logs?/(.*/)?[^/]*(log|\.out)([.-][^/]*)?$`)
)

func isClean(target string) bool {
	return path.IsAbs(target) && target != "/" && path.Clean(target) == target
}

// Scratch reports whether a path in a container is a standard place for logs, caches or temporary files.
func Scratch(target string) bool { return scratchPath.MatchString(path.Clean(target)) }

// LogOrCache reports whether replicas can each have their own files at a path in their containers.
func LogOrCache(target string) bool { return Scratch(target) || logOrCache.MatchString(target) }

// IsLog reports whether a file in a container is a log. Its directory alone does not tell, since Kafka has its data in "logs".
func IsLog(file string) bool { return logFile.MatchString(file) }

// System reports whether a path of a node belongs to its system.
func System(source string) bool { return systemPath.MatchString(path.Clean(source)) }

// MayBindData reports whether a mount lets a task write data to a path of its node.
func MayBindData(m mount.Mount) bool {
	return m.Type == mount.TypeBind && !m.ReadOnly && !System(m.Source) && !Scratch(m.Target)
}

// Replaces reports whether a kept volume can take the place of a mount: a writable, anonymous volume in the engine's own directory.
func Replaces(m mount.Mount) bool {
	var driver mount.Driver
	if o := m.VolumeOptions; o != nil && o.DriverConfig != nil {
		driver = *o.DriverConfig
	}
	plain := (driver.Name == "" || driver.Name == "local") && len(driver.Options) == 0
	return m.Type == mount.TypeVolume && m.Source == "" && !m.ReadOnly && plain && !Scratch(m.Target)
}
