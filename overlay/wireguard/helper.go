package wireguard

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/internal/udpgso"
	"github.com/meshd/meshd/overlay/wellknown"
)

// A TUN device and its sessions end with the process that opened it. So wireguard-go has a process of its own,
// which survives a restart of this one. It ends when its device is deleted.

// CanServe returns an error that says what this machine lacks for wireguard-go.
func CanServe() error {
	f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("wireguard-go needs TUN devices: %w", err)
	}
	return f.Close()
}

// HelperCommand is the first argument with which Start runs this program again. The program must then call
// Serve with the arguments after it, the device's name and MTU.
const HelperCommand = "wireguard"

// ready is what the helper prints once it can be configured. That usually takes milliseconds, and startTime is
// the timeout.
const (
	ready     = "ready"
	startTime = 30 * time.Second
)

// Start runs this program again as the helper for a device, in the network namespace of the calling thread. It
// returns when the device exists. It first removes the socket of an earlier helper.
func Start(name string, mtu int) error {
	if err := os.Remove(socketPath(name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	cmd := proc.Self(os.Args[0], HelperCommand, name, strconv.Itoa(mtu))
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start wireguard-go: %w", err)
	}
	timer := time.AfterFunc(startTime, func() { _ = cmd.Process.Kill() })
	output, _ := bufio.NewReader(out).ReadString('\n') // fails if the helper exits
	inTime := timer.Stop()
	if strings.TrimSpace(output) == ready && inTime {
		go func() { _ = cmd.Wait() }() // reaps the helper if it ends before this process
		return nil
	}
	_ = cmd.Process.Kill()
	err = cmd.Wait()
	if output = strings.TrimSpace(output); output == "" {
		output = fmt.Sprint("it exited: ", err)
	}
	if !inTime {
		output = fmt.Sprintf("it was not ready within %v", startTime)
	}
	return fmt.Errorf("start wireguard-go for %s: %s", name, output)
}

// Serve runs wireguard-go until the device is deleted. args are the arguments after HelperCommand.
func Serve(args []string) error {
	const want = 2
	if len(args) != want {
		return fmt.Errorf("usage: %s DEVICE MTU", HelperCommand)
	}
	err := serve(args[0], args[1])
	if err != nil {
		fmt.Println(err) // Start reads it
	}
	return err
}

func serve(name, size string) error {
	mtu, err := strconv.Atoi(size)
	if err != nil {
		return fmt.Errorf("MTU: %w", err)
	}
	outrankContainers()
	t, err := tun.CreateTUN(name, mtu)
	if err != nil {
		return fmt.Errorf("create TUN device %s (is there /dev/net/tun?): %w", name, err)
	}
	socket, err := ipc.UAPIOpen(name)
	if err != nil {
		return errors.Join(err, t.Close())
	}
	logger := &device.Logger{Verbosef: device.DiscardLogf, Errorf: log.New(os.Stderr, "wireguard-go "+name+": ", log.LstdFlags).Printf}
	var bind conn.Bind = newSegmenting(conn.NewDefaultBind())
	if name == wellknown.VPNTunnel {
		bind = &serverBind{Bind: conn.NewDefaultBind()}
	}
	if udpgso.Broken() {
		bind = unsegmented{bind}
	}
	dev := device.NewDevice(checksummed{batching{t}}, bind, logger)
	defer dev.Close()
	listener, err := ipc.UAPIListen(name, socket)
	if err != nil {
		return err
	}
	defer listener.Close()
	fmt.Println(ready)
	// The parent stops reading here, and may end together with its terminal.
	if null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0); err == nil {
		for _, fd := range []int{0, 1} {
			_ = unix.Dup3(int(null.Fd()), fd, 0)
		}
	}
	signal.Ignore(unix.SIGPIPE, unix.SIGHUP, unix.SIGINT)
	failed := make(chan error, 1)
	go func() { failed <- accept(listener, dev) }()
	select {
	case <-dev.Wait():
		return nil
	case err := <-failed:
		return err
	}
}

// outrankContainers gives the helper the highest priority, as the kernel's packet processing has. A packet passes through several
// goroutines, and each would wait for a processor beside busy containers. The helper also works without it.
func outrankContainers() {
	const highest = -20
	_ = unix.Setpriority(unix.PRIO_PGRP, os.Getpid(), highest)                 // all threads; Start has made it a group's leader
	_ = os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(highest)), 0) // see sched(7)
}

func accept(l net.Listener, dev *device.Device) error {
	for {
		c, err := l.Accept()
		if err != nil {
			return fmt.Errorf("configuration socket: %w", err)
		}
		go dev.IpcHandle(c)
	}
}

// socketPath returns the path of wireguard-go's configuration socket, which all WireGuard tools know.
func socketPath(name string) string { return "/var/run/wireguard/" + name + ".sock" }

// refused reports whether an error means that no process listens on a socket any more.
func refused(err error) bool {
	return errors.Is(err, unix.ECONNREFUSED) || errors.Is(err, io.EOF)
}
