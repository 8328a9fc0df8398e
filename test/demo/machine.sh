# shellcheck shell=bash
# What the scripts of the demo need to know about this machine.

# The ports on the loopback address: the application, the dashboard, and one that is free for a project of the user.
app_port=${PORT:-8480}
dashboard_port=$((app_port + 1)) spare_port=$((app_port + 2))
# The container, if the lab runs in one.
container=meshd-${LAB:-lab}

# privileged succeeds if this process has CAP_NET_ADMIN and CAP_SYS_ADMIN.
privileged() {
	local needed=$((1 << 12 | 1 << 21)) has
	has=$(awk '/^CapEff/ {print $2}' /proc/self/status 2>/dev/null)
	(((0x${has:-0} & needed) == needed))
}

need_privileges() {
	privileged && return
	echo "demo: a lab creates namespaces and runs Docker Engines. If this is a container, start it with --privileged" >&2
	exit 1
}

# name_missing_features lists what the kernel lacks, as those of Docker Desktop and WSL2 do. The lab works without it.
name_missing_features() {
	local rule loss
	while IFS='|' read -r rule loss; do
		unshare --net nft "table inet t { chain c { type filter hook prerouting priority 0; $rule; }; }" 2>/dev/null ||
			echo "This kernel lacks the expression ${rule%% *} of nftables, so $loss."
	done <<-'END'
		fib saddr . iif oif 0|nodes do not notice a forged address of another node
		socket transparent 1|a node's firewall cannot filter the clients of published ports
		numgen random mod 2 0|virtual IPs and published ports need eBPF
	END
	unshare --net sh -c 'ip link set lo up && ip route add 192.0.2.1 encap ip id 1 dst 192.0.2.2 dev lo' 2>/dev/null ||
		echo "This kernel lacks lightweight tunnels, so nodes need eBPF, and services cannot have a fixed outgoing address."
	if zcat /proc/config.gz 2>/dev/null | grep -q '^# CONFIG_INET_DIAG_DESTROY is not set'; then
		echo "This kernel cannot destroy sockets, so the clients of a task that is gone may wait for their timeout."
	fi
}
