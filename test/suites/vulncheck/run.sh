#!/usr/bin/env bash
# Checks the dependencies and Go's standard library for known vulnerabilities, with govulncheck and the public Go
# vulnerability database. Needs access to the module proxy and the database.
#
#   test/suites/vulncheck/run.sh [package...]    default: ./...
#   VULNDB=<url>                          use another database: https://..., or file:///... for a local copy
#
# Exit status: 0 if no vulnerable function is called, 1 if one is called, 2 if the check did not run.
set -uo pipefail
version=v1.11.0
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
tool=$root/build/vulncheck/$version/govulncheck
output=$(mktemp)
trap 'rm -f "$output"' EXIT

not_checked() { echo "vulncheck: NOT CHECKED: $*" >&2; exit 2; }

[ -x "$tool" ] || GOBIN=$(dirname "$tool") go install "golang.org/x/vuln/cmd/govulncheck@$version" ||
	not_checked "govulncheck $version cannot be installed; it needs Go's module proxy"
[ $# -gt 0 ] || set -- ./...
"$tool" ${VULNDB:+-db "$VULNDB"} "$@" 2>&1 | tee "$output"
case ${PIPESTATUS[0]} in
0) echo "vulncheck: ok" ;;
3)
	echo "vulncheck: FAIL: this code calls vulnerable functions; update the modules named above, or Go itself" >&2
	exit 1
	;;
*)
	! grep -qe 'fetching vulnerabilities' -e 'unrecognized vulndb format' "$output" ||
		not_checked "the vulnerability database ${VULNDB:-https://vuln.go.dev} cannot be reached or read"
	not_checked "govulncheck failed; see above"
	;;
esac
