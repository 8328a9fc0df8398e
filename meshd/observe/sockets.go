package observe

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// Socket is a socket that a process of this node listens on: a TCP socket in state LISTEN, or an unconnected UDP socket.
type Socket struct {
	Protocol ipvs.Protocol
	Addr     netip.AddrPort
	inode    string
}

// Clash is a published port that a process of this node also listens on. Connections from outside go to the service.
type Clash struct {
	Key     ipvs.Key
	Service string
	Process string
}

// String names the port, as in "port 80/tcp".
func (c Clash) String() string {
	protocol := "tcp"
	if c.Key.Protocol == ipvs.UDP {
		protocol = "udp"
	}
	return fmt.Sprintf("port %d/%s", c.Key.Port, protocol)
}

// States of listening sockets in the kernel's tables (tcp_states.h).
const (
	stateListen  = "0A"
	stateUnbound = "07" // TCP_CLOSE, for UDP
)

// Sockets returns the listening sockets in this process's network namespace.
func Sockets() ([]Socket, error) {
	tcp, err := tcpListeners()
	if err != nil { // the kernel may lack tcp_diag
		if tcp, err = readTables("tcp", ipvs.TCP); err != nil {
			return nil, err
		}
	}
	udp, err := readTables("udp", ipvs.UDP)
	if err != nil {
		return nil, err
	}
	return append(tcp, udp...), nil
}

// tcpListeners is much faster than readTables, which matters because tasks with ports in mode host wait for it.
func tcpListeners() ([]Socket, error) {
	conn, err := sockdiag.Open()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	all, err := conn.Listeners()
	out := make([]Socket, len(all))
	for i, l := range all {
		out[i] = Socket{ipvs.TCP, l.Addr, strconv.FormatUint(uint64(l.Inode), 10)}
	}
	return out, err
}

// readTables returns the listening sockets in a table of proc_pid_net(5) and in its counterpart for IPv6.
func readTables(table string, protocol ipvs.Protocol) ([]Socket, error) {
	var out []Socket
	for _, name := range []string{table, table + "6"} {
		f, err := os.Open(filepath.Join("/proc/self/net", name))
		if errors.Is(err, fs.ErrNotExist) && name != table {
			continue // a kernel without IPv6
		}
		if err != nil {
			return nil, fmt.Errorf("list sockets: %w", err)
		}
		found, err := readSockets(f, protocol)
		f.Close()
		if err != nil {
			return nil, fmt.Errorf("list sockets: table %s: %w", name, err)
		}
		out = append(out, found...)
	}
	return out, nil
}

// readSockets parses a table with the columns "sl local_address rem_address st tx_queue:rx_queue tr:tm->when retrnsmt uid
// timeout inode ...".
func readSockets(table io.Reader, protocol ipvs.Protocol) ([]Socket, error) {
	state := stateListen
	if protocol == ipvs.UDP {
		state = stateUnbound
	}
	var out []Socket
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) < 10 || f[3] != state {
			continue
		}
		addr, err := parseProcAddr(f[1])
		if err != nil {
			return nil, err
		}
		out = append(out, Socket{protocol, addr, f[9]})
	}
	return out, lines.Err()
}

// parseProcAddr parses an address of hexadecimal 32-bit words in native byte order, followed by a colon and the hexadecimal
// port.
func parseProcAddr(s string) (netip.AddrPort, error) {
	digits, number, _ := strings.Cut(s, ":")
	raw, err := hex.DecodeString(digits)
	if err != nil || len(raw)%4 != 0 {
		return netip.AddrPort{}, fmt.Errorf("invalid address %q", s)
	}
	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	addr, ok := netip.AddrFromSlice(raw)
	port, err := strconv.ParseUint(number, 16, 16)
	if !ok || err != nil {
		return netip.AddrPort{}, fmt.Errorf("invalid address %q", s)
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), nil
}

// Clashes returns the published ports that processes of this node also listen on, except meshd's own.
func Clashes(s ipvs.State, sockets []Socket) []Clash {
	type port struct {
		protocol ipvs.Protocol
		number   uint16
	}
	on := map[port][]Socket{}
	for _, l := range sockets {
		on[port{l.Protocol, l.Addr.Port()}] = append(on[port{l.Protocol, l.Addr.Port()}], l)
	}
	var out []Clash
	var taken []Socket
	for _, svc := range s.Services {
		if !svc.Published() || s.IsPortForward(svc.Key) {
			continue
		}
		own := on[port{svc.Protocol, svc.Port}]
		if i := slices.IndexFunc(own, func(l Socket) bool { return takesConnections(s, svc.Key, l) }); i >= 0 {
			out, taken = append(out, Clash{Key: svc.Key, Service: svc.Name}), append(taken, own[i])
		}
	}
	for i, name := range processesOf("/proc", taken, maxOpenFiles) {
		out[i].Process = name
	}
	// The HTTP proxy leaves its ports to services that publish them, and "meshctl http ls" says so.
	return slices.DeleteFunc(out, func(c Clash) bool { return strings.HasPrefix(c.Process, "meshd-http ") })
}

// takesConnections reports whether the service receives connections that the socket would get without it.
func takesConnections(s ipvs.State, k ipvs.Key, l Socket) bool {
	if k.Protocol != l.Protocol || k.Port != l.Addr.Port() {
		return false
	}
	at := l.Addr.Addr()
	if at.Is4() && at.IsLoopback() && at != netip.AddrFrom4([4]byte{127, 0, 0, 1}) {
		return false // load balancers leave these alone, such as 127.0.0.53 of systemd-resolved
	}
	if !k.Everywhere() {
		return at == k.VIP || at.IsLoopback() && k.VIP.IsLoopback() || at.IsUnspecified() && (at.Is6() || k.VIP.Is4())
	}
	if at.IsUnspecified() {
		return at.Is6() || !k.VIP.IsValid() || k.VIP.Is4()
	}
	return at.Is4() != k.VIP.Is6() && (at.IsLoopback() || slices.Contains(s.NodeAddrs, at))
}

// ProcessOf returns the name of the process that has the socket, or "a process" if it is not known.
func ProcessOf(l Socket) string { return processesOf("/proc", []Socket{l}, math.MaxInt)[0] }

// maxOpenFiles is the number of open files that are looked at to find the processes of Clashes. Each takes some microseconds, and
// the processes of a container can have many millions.
const maxOpenFiles = 1 << 16

// processesOf returns the name of the process of each socket. It reads the list of processes once, since a process may have
// thousands of such sockets. It looks at no more than most open files, and at an eighth of them for each process.
func processesOf(dir string, sockets []Socket, most int) []string {
	names := make(map[string]string, len(sockets)) // by link target
	for _, l := range sockets {
		names[l.link()] = ""
	}
	left, each := len(names), max(most/8, 1)
	procs, _ := os.ReadDir(dir) // without it, no process is known
	for _, p := range procs {
		if _, err := strconv.Atoi(p.Name()); err != nil {
			continue
		}
		if left == 0 || most <= 0 {
			break
		}
		fds := openFiles(filepath.Join(dir, p.Name(), "fd"), min(most, each))
		most -= len(fds)
		for _, fd := range fds {
			to, err := os.Readlink(filepath.Join(dir, p.Name(), "fd", fd))
			if name, wanted := names[to]; err != nil || !wanted || name != "" {
				continue
			}
			comm, _ := os.ReadFile(filepath.Join(dir, p.Name(), "comm"))
			names[to] = fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(comm)), p.Name())
			left--
		}
	}
	out := make([]string, len(sockets))
	for i, l := range sockets {
		out[i] = cmp.Or(names[l.link()], "a process")
	}
	return out
}

// openFiles returns the names of the first entries of a process's directory fd, or none if the process has ended.
func openFiles(dir string, most int) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(most)
	return names
}

// link returns the link target of the socket's file descriptor (proc_pid_fd(5)).
func (l Socket) link() string { return "socket:[" + l.inode + "]" }
