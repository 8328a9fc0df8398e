# shellcheck shell=bash
# Starts the servers that the manual expects on the internet, in a network namespace without an uplink. Source it after checks.sh, with $work set.
net=$work/internet
servers=() # processes
mkdir -p "$net"/{objects/backups,metadata}
# Machines must trust roots.pem. start_internet adds the root of the ACME server.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=internet -addext subjectAltName=IP:127.0.0.1 -keyout "$net/ca.pem" -out "$net/roots.pem" 2>/dev/null
cat "$net/roots.pem" >>"$net/ca.pem"

# start_internet NAMESPACE OWN-ADDRESS NODE-ADDRESS...
start_internet() {
	local inside=(nsenter "--net=/run/netns/$1")
	serve() {
		"${inside[@]}" "$@" >"$net/${1##*/}.log" 2>&1 </dev/null &
		servers+=($!)
		disown
	}
	cp -r "$PWD/build/manual/registry" "$net/"
	echo "{version: 0.1, http: {addr: '127.0.0.1:5000'}, storage: {filesystem: {rootdirectory: '$net/registry'}}}" >"$net/registry.yaml"
	cat >"$net/pebble.json" <<-END
		{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000", "certificate": "$net/ca.pem", "privateKey": "$net/ca.pem",
		"httpPort": 80, "tlsPort": 443, "keyAlgorithm": "ecdsa", "retryAfter": {"authz": 1, "order": 1}, "profiles": {"default": {"validityPeriod": 7776000}}}}
	END
	serve build/manual/internet "$net/ca.pem" "${@:2}"
	serve build/registry/usr/bin/docker-registry serve "$net/registry.yaml"
	serve build/s3/versitygw --access manual --secret manual --port 127.0.0.1:7070 posix --sidecar "$net/metadata" "$net/objects"
	serve build/ntfy/usr/bin/ntfy serve --config /dev/null --listen-http 127.0.0.1:2586 --visitor-request-limit-burst 100000
	PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 serve build/acme/pebble -config "$net/pebble.json" -dnsserver "$2:53"
	local url get=("${inside[@]}" curl -sS --noproxy '*' --cacert "$net/roots.pem" --connect-to ":443:$2:")
	for url in registry.example.com/v2/ ca.example.com/directory ntfy.sh/v1/health; do within "${get[@]}" --fail "https://$url"; done
	within "${get[@]}" http://127.0.0.1:7070
	within "${get[@]}" --fail -o "$net/acme.pem" https://127.0.0.1:15000/roots/0
	cat "$net/acme.pem" >>"$net/roots.pem"
}

# has_message TOPIC PATTERN checks that a message has arrived at the stand-in for ntfy.sh.
has_message() { as_reader curl -fsS "https://ntfy.sh/$1/raw?poll=1" | grep -E "$2"; }

stop_internet() { [ ${#servers[@]} -eq 0 ] || kill "${servers[@]}" 2>/dev/null || true; }
