package nodes

import (
	"context"
	"io"
	"regexp"
)

// flagsScript reports the last value of MESHD_FLAGS, which may have several lines. It does not source the file, because systemd's syntax
// is not the shell's. cmd/packaging/preinstall reads the file in the same way.
const flagsScript = `{ root cat /etc/default/meshd 2>/dev/null </dev/null || true; echo; } | {
	flags= inside=
	while read -r line; do
		case $line in
		'#'* | ';'*) ;;
		MESHD_FLAGS=*) flags=${line#*=} inside=yes ;;
		[A-Za-z_]*=*) inside= ;;
		*) [ -z "$inside" ] || flags="$flags $line" ;;
		esac
	done
	fact flags "$(printf '%s' "$flags" | tr '\\' ' ')"
}
`

var flagName = regexp.MustCompile(`(?:^|[\s"'])--?([a-z][a-z0-9-]*)`)

// configuredFlags returns the names of the flags that meshd gets at its next start on a machine, without dashes.
func configuredFlags(ctx context.Context, l login) (names []string, _ error) {
	facts, err := l.run(ctx, flagsScript, nil, io.Discard, io.Discard)
	for _, match := range flagName.FindAllStringSubmatch(facts["flags"], -1) {
		names = append(names, match[1])
	}
	return names, err
}
