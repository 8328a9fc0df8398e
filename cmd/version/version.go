// Package version tells what the Go tool stamped into the running program.
//
// This package is internal to meshd. Other modules should not import it.
package version

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"strings"
)

// Info says which source a program was built from. Commit and Time are empty if it was built outside of a repository.
type Info struct {
	// Version is that of the packages, too: 1.2.3 for the tag v1.2.3, and 1.2.4~~<time>.<commit> for a commit after it.
	Version string
	// Commit is the revision, with "-dirty" behind it if files had changed since.
	Commit string
	// Time is the commit's, as in RFC 3339.
	Time string
}

// Read returns the running program's Info.
func Read() Info {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		build = &debug.BuildInfo{}
	}
	return of(build)
}

func of(build *debug.BuildInfo) Info {
	i := Info{Version: "0.1.0~dev"}
	if v := build.Main.Version; v != "" && v != "(devel)" {
		i.Version = packaged(v)
	}
	dirty := ""
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			i.Commit = s.Value
		case "vcs.time":
			i.Time = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				dirty = "-dirty"
			}
		}
	}
	if i.Commit != "" {
		i.Commit += dirty
	}
	return i
}

// packaged returns a module's version in the form that dpkg and rpm sort as Go does. To them "~" comes before everything, even before the
// end, and "-" separates the version from the package's revision. Go's "-0." stands for commits before any tag of a version. It becomes
// "~~", because rpm sorts a digit behind "rc".
func packaged(version string) string {
	version = strings.TrimPrefix(version, "v")
	version = strings.Replace(version, "-0.", "~~", 1)
	if !strings.Contains(version, "~") {
		version = strings.Replace(version, "-", "~", 1)
	}
	return strings.ReplaceAll(version, "-", ".")
}

// String is the answer to --version, without the program's name.
func (i Info) String() string {
	return fmt.Sprintf("version %s, commit %s", i.Version, cmp.Or(i.Commit, "unknown"))
}
