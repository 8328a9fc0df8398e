package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/overlay"
)

// Config configures the examination of a machine.
type Config struct {
	// Engine is the path of the Docker Engine's socket.
	Engine string
	// StateDir is where meshd keeps its state. The default is /var/lib/meshd.
	StateDir string
	// Ports are the ports of the node.
	Ports ports.Ports
	// Free checks that they are free. It is false if a node is already listening on them.
	Free bool
	// Installing accepts a low disk as long as a manager's state fits.
	Installing bool
	// BesideSwarm allows the engine to be in a Docker swarm.
	BesideSwarm bool
	// Sealed says that the node accepts the tunnel only inside WireGuard.
	Sealed bool
	// Forwarded are the addresses that NAT forwards to this machine.
	Forwarded []netip.Addr
}

// Machine examines the local machine.
func Machine(ctx context.Context, c Config) []Finding {
	out := []Finding{kernel(), cgroups(), bpf(), tunnel(), wireGuard(), filter(), conntrack(), mtu(), clock(), disk(c)}
	out = append(out, engine(ctx, c)...)
	if c.Free {
		for _, p := range c.Ports.List() {
			out = append(out, port(ctx, p))
		}
	}
	if !c.Free && !c.Sealed {
		out = append(out, exposure(c.Ports.DataPath, c.Forwarded))
	}
	return append(out, firewall(c.Ports)...)
}

// Settings runs the cheap checks of Machine whose results can change while meshd runs.
func Settings(p ports.Ports) []Finding { return append(firewall(p), conntrack()) }

// KernelRelease returns what "uname -r" prints.
func KernelRelease() string {
	var name unix.Utsname
	_ = unix.Uname(&name) // it fails only for a bad pointer
	return unix.ByteSliceToString(name.Release[:])
}

func kernel() Finding {
	release := KernelRelease()
	least := [2]int{5, 10}
	var major, minor int
	if n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor); n == 2 && (major < least[0] || major == least[0] && minor < least[1]) {
		return Fail("kernel", "install a newer kernel; 6.6 and later is best", "%s is older than %d.%d", release, least[0], least[1])
	}
	return Pass("kernel", "%s", release)
}

func cgroups() Finding {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return Skip("cgroup v2", err)
	}
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "cgroup2" {
			return Pass("cgroup v2", "mounted on %s", f[1])
		}
	}
	f := Pass("cgroup v2", "not mounted: connections to virtual IPs are balanced for each packet instead of each socket")
	f.Advice = "to save CPU time: mount -t cgroup2 none /sys/fs/cgroup/unified, and restart meshd"
	return f
}

// needs returns the finding for a kernel feature. err is the result of using it.
func needs(check, module string, err error) Finding {
	switch {
	case err == nil:
		return Pass(check, "supported by the kernel")
	case errors.Is(err, os.ErrPermission):
		return Skip(check, err)
	}
	return Fail(check, "modprobe "+module+", or use a kernel that supports it", "the kernel refuses it: %v", err)
}

func bpf() Finding {
	err := overlay.CanRunPrograms()
	if err == nil {
		err = ebpf.Supported()
	}
	switch {
	case err == nil:
		return Pass(EBPF, "the kernel supports all program types, maps and helpers that are needed")
	case errors.Is(err, os.ErrPermission) && (os.Geteuid() != 0 || overlay.CanForward() != nil): // unprivileged LXC denies only eBPF
		return Skip(EBPF, err)
	}
	if overlay.CanForward() == nil {
		f := Pass(EBPF, "the kernel refuses it (%v); meshd works without it (--datapath=bridge, chosen automatically)", err)
		f.Advice = "for all features, use a kernel from 5.10 on with CONFIG_BPF_SYSCALL, CONFIG_NET_CLS_BPF and CONFIG_CGROUP_BPF"
		return f
	}
	return Fail(EBPF, "use a kernel from 5.10 on with CONFIG_BPF_SYSCALL, CONFIG_NET_CLS_BPF and CONFIG_CGROUP_BPF", "%v", err)
}

// Balancer reports which load balancer the machine uses, and why.
func Balancer(what string) Finding { return Pass("load balancer", "%s", what) }

func tunnel() Finding { return needs("VXLAN", "vxlan", overlay.CanTunnel()) }

func wireGuard() Finding {
	inKernel, err := overlay.CanEncrypt()
	switch {
	case errors.Is(err, os.ErrPermission):
		return Skip("WireGuard", err)
	case err != nil:
		return Fail("WireGuard", "modprobe wireguard, or modprobe tun for wireguard-go; nodes need it outside of trusted subnets",
			"neither the kernel's WireGuard nor wireguard-go works: %v", err)
	case !inKernel:
		return Pass("WireGuard", "wireguard-go, since the kernel has no WireGuard: encryption needs several times as much CPU")
	}
	return Pass("WireGuard", "supported by the kernel")
}

func filter() Finding { return needs("nftables", "nf_tables", overlay.CanFilter()) }

func conntrack() Finding {
	const at = "/proc/sys/net/netfilter/nf_conntrack_"
	count, cerr := readNumber(at + "count")
	most, merr := readNumber(at + "max")
	switch {
	case errors.Is(cerr, os.ErrNotExist):
		f := Skip("conntrack", errors.New("the module is not loaded; the kernel loads it with the first rule that needs it"))
		f.Advice = "modprobe nf_conntrack shows whether the kernel has it"
		return f
	case cerr != nil || merr != nil:
		return Skip("conntrack", errors.Join(cerr, merr))
	case count > most/10*9:
		return Fail("conntrack", "sysctl -w net.netfilter.nf_conntrack_max=...: new connections are dropped when the table is full",
			"%d of %d entries are in use", count, most)
	}
	return Pass("conntrack", "%d of %d entries are in use", count, most)
}

func readNumber(path string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// minMTU is the smallest MTU that IPv6 allows (RFC 8200).
const minMTU = 1280

func mtu() Finding {
	all, err := net.Interfaces()
	if err != nil {
		return Skip("MTU", err)
	}
	var says []string
	for _, it := range all {
		if it.Flags&net.FlagUp == 0 || it.Flags&net.FlagLoopback != 0 || strings.HasPrefix(it.Name, "mesh") || strings.HasPrefix(it.Name, "mv") ||
			strings.HasPrefix(it.Name, "veth") || strings.HasPrefix(it.Name, "docker") || strings.HasPrefix(it.Name, "br-") {
			continue
		}
		says = append(says, fmt.Sprintf("%s %d", it.Name, it.MTU))
		if it.MTU < minMTU {
			return Fail("MTU", fmt.Sprintf("ip link set %s mtu 1500, if the network supports it", it.Name),
				"%s has %d bytes, less than the %d that IPv6 needs", it.Name, it.MTU, minMTU)
		}
	}
	return Pass("MTU", "%s", strings.Join(says, ", "))
}

// engineTime is the timeout of requests to the engine. Engine 20.10 answers after several seconds while it looks for a registry that it cannot reach.
const engineTime = 15 * time.Second

// crashingEngines matches the versions 29.0.0 to 29.0.2, with any suffix. See https://github.com/moby/moby/pull/51558.
var crashingEngines = regexp.MustCompile(`^29\.0\.[0-2](\D|$)`)

func engine(ctx context.Context, c Config) []Finding {
	ctx, cancel := context.WithTimeout(ctx, engineTime)
	defer cancel()
	socket := socketPath(c.Engine)
	var info engineInfo
	if err := queryEngine(ctx, socket, &info); err != nil {
		if errors.Is(err, os.ErrPermission) {
			return []Finding{Skip("engine", err)}
		}
		return []Finding{Fail("engine", "start it: systemctl start docker; see journalctl -u docker",
			"the Docker Engine at %s does not respond: %v", socket, err)}
	}
	if info.isSnap() {
		return []Finding{Fail("engine", SolveSnap, Snap)}
	}
	const least = 20
	major, _, _ := strings.Cut(info.ServerVersion, ".")
	out := []Finding{Pass("engine", "Docker Engine %s at %s", info.ServerVersion, socket)}
	if n, err := strconv.Atoi(major); err == nil && n < least {
		out[0] = Fail("engine", "install 20.10 or later", "Docker Engine %s is too old", info.ServerVersion)
	}
	if crashingEngines.MatchString(info.ServerVersion) {
		out[0] = Fail("engine", "install 29.0.3 or later",
			"Docker Engine %s can crash when it uses a network plugin such as meshd's", info.ServerVersion)
	}
	switch {
	case info.LiveRestoreEnabled:
		out = append(out, Pass(LiveRestore, "on: containers keep running while the engine restarts"))
	case info.inSwarm() && c.BesideSwarm:
		f := Pass(LiveRestore, "off, since engines in a Docker swarm do not support it: a restart of the engine stops all tasks")
		f.Advice = "when this machine has left that swarm, run \"meshctl setup\" again"
		out = append(out, f)
	default:
		out = append(out, Fail(LiveRestore, `"live-restore": true in /etc/docker/daemon.json, then systemctl reload docker`,
			"off: a restart of the engine stops all tasks"))
	}
	switch {
	case info.inSwarm() && c.BesideSwarm:
		out = append(out, Pass("engine's swarm", "the engine is in a Docker swarm, and meshd works beside it"))
	case info.inSwarm():
		out = append(out, Fail("engine's swarm", SolveOwnSwarm(socket), OwnSwarm))
	}
	return append(append(out, dockerSocket(socket, info)), engineWarnings(info)...)
}

func queryEngine(ctx context.Context, socket string, out *engineInfo) error {
	return askEngine(ctx, socket, "/info", out)
}

func askEngine(ctx context.Context, socket, path string, out any) error {
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine"+path, nil)
	if err != nil {
		return err
	}
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("unexpected status %s", resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// port checks that a port is free by listening on it for a moment.
func port(ctx context.Context, p ports.Port) Finding {
	check := "port " + p.String()
	var (
		it  interface{ Close() error }
		err error
	)
	lc, addr := net.ListenConfig{}, fmt.Sprintf(":%d", p.Number)
	if p.Network == "udp" {
		it, err = lc.ListenPacket(ctx, p.Network, addr)
	} else {
		it, err = lc.Listen(ctx, p.Network, addr)
	}
	switch {
	case errors.Is(err, unix.EADDRINUSE):
		return takenPort(check, p)
	case err != nil:
		return Skip(check, err)
	}
	if err := it.Close(); err != nil {
		return Skip(check, err)
	}
	return Pass(check, "free for %s", p.For)
}

func firewall(p ports.Ports) []Finding {
	chains, err := overlay.ClosedChains()
	owned, oerr := overlay.OwnedChains()
	if err := errors.Join(err, oerr); err != nil {
		return []Finding{Skip(Firewall, err)}
	}
	var out []Finding
	if len(owned) > 0 {
		out = append(out, Fail(Firewall,
			`run "meshctl setup": it sets NftablesTableOwner=no, so that other programs may change firewalld's rules`,
			"these chains drop the DNS queries of containers, and only their owner can change them: %s", strings.Join(owned, ", ")))
	}
	if len(chains) == 0 {
		return append(out, Pass(Firewall, "no chain drops incoming packets by default"))
	}
	return append(out, Finding{
		Check: Firewall, Level: OK, Says: "these chains drop packets by default: " + strings.Join(chains, ", "),
		Advice: "meshd opens them for containers and the other nodes, and published ports need your rules; " +
			"a firewall in front of this machine must " + accept(p),
	})
}

// accept lists the ports that a firewall has to open between nodes.
func accept(p ports.Ports) string {
	var always []string
	tunnel := ports.Port{Network: "udp", Number: p.DataPath}.String()
	for _, l := range p.List() {
		if l.String() != tunnel {
			always = append(always, l.String())
		}
	}
	return fmt.Sprintf("accept %s from the nodes, and %s only within trusted subnets", strings.Join(always, ", "), tunnel)
}
