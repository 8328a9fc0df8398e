package dashboard

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/meshd/api/fault"
)

// File permissions protect the API socket, but any local user can connect to a loopback address. Such a user could read the link
// from the browser's command line, or capture the cookie when the browser visits a port of theirs. A single-user dashboard
// therefore asks the kernel which user owns the client end of each connection. That needs /proc: on macOS and Windows, only the
// link and the cookie protect the dashboard.

type ownerKey struct{}

// withOwner stores a function in the connection's context that returns the user ID of the client process.
func withOwner(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, ownerKey{}, sync.OnceValues(func() (uint64, error) { return ownerOf(c) }))
}

// checkOwner rejects requests of processes of other users.
func checkOwner(r *http.Request) error {
	owner, ok := r.Context().Value(ownerKey{}).(func() (uint64, error))
	if !ok {
		return fault.New(http.StatusForbidden, "the dashboard does not know whose connection this is")
	}
	uid, err := owner()
	if err != nil {
		return fault.New(http.StatusForbidden, "the dashboard cannot tell whose connection this is: %v", err)
	}
	if !slices.Contains(trustedUsers(), uid) {
		return fault.New(http.StatusForbidden, "this dashboard belongs to another user: start your own with \"meshctl dashboard\", or one with a login with \"meshctl dashboard --listen\"")
	}
	return nil
}

// trustedUsers returns the user IDs of root, of this process, and of the original user behind sudo or su.
func trustedUsers() []uint64 {
	users := []uint64{0, uint64(os.Geteuid())}
	login, _ := os.ReadFile("/proc/self/loginuid") // not every kernel has it
	for _, text := range []string{string(login), os.Getenv("SUDO_UID")} {
		if uid, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32); err == nil {
			users = append(users, uid)
		}
	}
	return users
}

// ownerOf returns the user ID of the process at the other end of a connection on this machine.
func ownerOf(c net.Conn) (uint64, error) {
	client, server := addrPort(c.RemoteAddr()), addrPort(c.LocalAddr())
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	v4, err := proc.NetTCP() //nolint:staticcheck // netlink, which it recommends, needs a module that not every kernel has
	if err != nil {
		return 0, err
	}
	v6, _ := proc.NetTCP6() //nolint:staticcheck // as above; missing without IPv6
	for _, line := range slices.Concat(v4, v6) {
		if line.Inode == 0 { // the kernel reports a closed socket as owned by root
			continue
		}
		if addrPortOf(line.LocalAddr, line.LocalPort) == client && addrPortOf(line.RemAddr, line.RemPort) == server {
			return line.UID, nil
		}
	}
	return 0, fmt.Errorf("no process on this machine has the address %s", client)
}

func addrPort(a net.Addr) netip.AddrPort {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}
	}
	return addrPortOf(tcp.IP, uint64(tcp.Port))
}

func addrPortOf(ip net.IP, port uint64) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port))
}
