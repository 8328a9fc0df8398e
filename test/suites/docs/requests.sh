# shellcheck shell=bash
# Checks of requests, for the guides on networking. Each prints what it got. They take curl's arguments last.

# status_is checks the status of a response.
status_is() { prints "^$1\$" curl -sS -m 15 -o /dev/null -w '%{http_code}' "${@:2}"; }

# body_has checks that a line of the response matches a pattern.
body_has() { prints "$1" curl -sS -m 15 "${@:2}"; }

# curl_exits checks curl's exit status: 7 is a refused connection, and 60 an untrusted certificate.
curl_exits() {
	curl -sS -m 15 "${@:2}"
	[ $? -eq "$1" ]
}

# prints checks that a command succeeds, and that a line of its output matches a pattern.
prints() {
	local output
	output=$("${@:2}") && echo "$output" && grep -Eq -- "$1" <<<"$output"
}

# fails_with checks that a command fails, and that a line of its output or its errors matches a pattern.
fails_with() {
	local output status=0
	output=$("${@:2}" 2>&1) || status=$?
	echo "$output"
	[ "$status" -ne 0 ] && grep -Eq -- "$1" <<<"$output"
}
