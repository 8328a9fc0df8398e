#!/usr/bin/env bash
# Prints a block of commands from the manual, for tests that run it. A block is named by its page and heading, such as docs/networks.md#ipv6; the second one below
# a heading ends with -2.
#   block.sh                the names of all blocks
#   block.sh NAME           its commands. Before them come commands that save the files (```yaml title="stack.yaml") that the page shows since the previous block
#   block.sh NAME output    the ```text block that follows it directly, if there is one
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
awk -v wanted="${1:-}" -v part="${2:-commands}" '
	FNR == 1 { files = "" }
	/^ *```/ && kind {
		if (kind == "file") files = files "END_OF_FILE\n"
		if (kind != "commands") chosen = 0
		kind = ""
		next
	}
	/^ *```/ {
		indent = index($0, "`") # in lists, blocks are indented
		if (split($0, title, /title="|"/) > 1) {
			kind = "file"
			files = files "install -D -m 644 /dev/stdin " title[2] " <<\\END_OF_FILE\n"
		} else if ($1 == "```sh") {
			kind = "commands"
			name = FILENAME "#" anchor (blocks++ ? "-" blocks : "")
			if (wanted == "") print name
			found += chosen = name == wanted
			if (chosen && part == kind) printf "%s", files
			files = ""
		} else kind = $1 == "```text" ? "output" : "other"
		next
	}
	kind == "file" { files = files substr($0, indent) "\n" }
	kind { if (chosen && part == kind) print substr($0, indent); next }
	NF { chosen = 0 }
	/^#+ / {
		anchor = tolower(substr($0, index($0, " ") + 1)); blocks = 0
		gsub(/[^a-z0-9 -]/, "", anchor); gsub(/ /, "-", anchor)
	}
	END { if (wanted != "" && !found) { print "block.sh: no commands at " wanted >"/dev/stderr"; exit 1 } }
' README.md docs/*.md
