package standby

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/attach"
)

// Command is the first argument with which meshd starts itself as the standby. The program must then call Serve.
const Command = "resolve-names"

// processName does not contain "meshd", so that the standby survives "pkill meshd".
const processName = "mesh-names"

const (
	// firstSocket is the first descriptor of the sockets, which come in pairs for UDP and TCP.
	firstSocket = proc.FirstStandbyFile
	// pollPause is the time between two looks at the file, and drainTime how long a forwarded query may take.
	pollPause, drainTime = 100 * time.Millisecond, 4 * time.Second
)

// Serve runs the standby. args are the arguments after Command.
func Serve(args []string) error {
	if len(args) != 3 {
		return errors.New("only meshd can start the standby resolver")
	}
	path, writer := args[0], args[1]
	addresses, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	proc.AwaitRelease(processName)

	source, err := os.Open(path) // while it is open, no later file has its inode
	if err != nil {
		return err
	}
	defer source.Close()
	var saved file
	if err := json.NewDecoder(source).Decode(&saved); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	ctx, end := context.WithCancel(context.Background())
	defer end()
	g, ctx := errgroup.WithContext(ctx)
	server := newServer(saved)
	var all []*net.UDPConn
	for i := range addresses {
		udp, tcp, err := inherit(firstSocket + 2*i)
		if err != nil {
			return err
		}
		all = append(all, udp)
		g.Go(func() error { return server.Serve(ctx, udp, tcp) })
	}
	for ctx.Err() == nil && saved.Writer == writer && isAt(source, path) {
		tick.Sleep(ctx, pollPause)
	}
	for _, udp := range all {
		leaveGroup(udp)
	}
	tick.Sleep(ctx, drainTime)
	end()
	return g.Wait()
}

func newServer(saved file) *dns.Server {
	for _, addr := range saved.Limited {
		if c, ok := saved.Clients[addr]; ok {
			c.Isolated, c.Decline = true, false
			saved.Clients[addr] = c
		}
	}
	server := dns.New(dns.Config{})
	ConnectToContainers(server, saved.DriverDir)
	server.Set(saved.State)
	return server
}

// ConnectToContainers lets a server send queries from the containers that the last network driver has saved in driverDir.
func ConnectToContainers(server *dns.Server, driverDir string) {
	dialer, err := attach.OpenDialer(driverDir)
	if err == nil {
		server.SetNext(dialer.DialEngineResolver)
		server.SetInside(dialer.DialFrom)
	} else { // the node must not ask the servers that a task reaches through its VPN
		server.SetInside(func(context.Context, netip.Addr, string, netip.AddrPort) (net.Conn, error) { return nil, err })
	}
}

func inherit(fd int) (*net.UDPConn, net.Listener, error) {
	first, second := os.NewFile(uintptr(fd), "udp"), os.NewFile(uintptr(fd+1), "tcp")
	defer first.Close()
	defer second.Close()
	udp, err := net.FilePacketConn(first)
	if err != nil {
		return nil, nil, err
	}
	tcp, err := net.FileListener(second)
	return udp.(*net.UDPConn), tcp, err
}

func isAt(f *os.File, path string) bool {
	own, errOwn := f.Stat()
	now, errNow := os.Stat(path)
	return errOwn == nil && errNow == nil && os.SameFile(own, now)
}

// leaveGroup makes the kernel give new queries to the other sockets with the same address. It skips one that is connected, here to itself.
// If that fails, the queries that wait at the end are lost, and their clients repeat them.
func leaveGroup(udp *net.UDPConn) {
	if raw, err := udp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if own, err := unix.Getsockname(int(fd)); err == nil {
				_ = unix.Connect(int(fd), own)
			}
		})
	}
}
