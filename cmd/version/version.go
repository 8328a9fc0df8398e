// Package version returns the version, commit and time that the Go toolchain has recorded in the running program.
package version

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
)

// next is the release that main is on its way to. CHANGELOG.md lists the earlier ones.
const next = "0.9.0"

// Info says which source a program was built from. Commit and Time are empty if it was built outside of a repository.
type Info struct {
	// Version is that of the packages, too: 1.2.3 for the tag v1.2.3, and <next release>~~<time>.<commit> for other commits.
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
	i := Info{Version: next + "~dev"}
	if v := build.Main.Version; v != "" && v != "(devel)" {
		i.Version = packaged(towardsNext(v))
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

// untagged matches a version that Go has made for a commit without a tag. It captures the number, and the time with the commit.
var untagged = regexp.MustCompile(`^v(\d+\.\d+\.\d+)-(?:0\.)?(\d{14}-.*)$`)

// towardsNext gives a commit without a tag the number next, unless an earlier tag is as high.
func towardsNext(version string) string {
	parts := untagged.FindStringSubmatch(version)
	if parts == nil || slices.Compare(numbers(parts[1]), numbers(next)) > 0 {
		return version
	}
	return "v" + next + "-0." + parts[2]
}

func numbers(version string) []int {
	n := make([]int, 3)
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &n[0], &n[1], &n[2]) // the callers have checked the form
	return n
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
