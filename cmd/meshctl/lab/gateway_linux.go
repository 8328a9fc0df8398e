package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
)

// With Options.Internet, the hub's default route leads to a program that repeats each connection with a socket of this machine. So the
// machine needs no route, no forwarding and no rule, and nothing can connect into the lab.
const gatewayProgram, gatewayDevice = "slirp4netns", "out0"

var (
	// gatewayNet is between the hub and the gateway. It is the last subnet of benchmarkNet.
	gatewayNet = netip.MustParsePrefix("198.19.255.0/24")
	// gatewayResolver is where the gateway passes queries on to the machine's name server.
	gatewayResolver = host(gatewayNet, 3)
)

// startGateway starts the gateway in the network namespace of the calling thread, and waits until the hub has its route.
func startGateway(ctx context.Context, lab string) error {
	if err := masquerade(lab); err != nil {
		return fmt.Errorf("translate the addresses of the lab: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(runRoot, lab), 0o755); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(runRoot, lab, "gateway.log"))
	if err != nil {
		return err
	}
	defer log.Close()
	ready, readyWrite, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd := exec.CommandContext(context.WithoutCancel(ctx), gatewayProgram, "--configure", "--disable-host-loopback",
		"--cidr", gatewayNet.String(), "--ready-fd", fmt.Sprint(readyFD), "--netns-type", "path", netnsPath(lab, hub), gatewayDevice)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = "/", log, log, []*os.File{readyWrite}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	readyWrite.Close()
	if err != nil {
		return err
	}
	p, err := findProcess(cmd.Process.Pid)
	if err == nil {
		_, err = updateRecord(lab, func(r *record) { r.Gateway = p })
	}
	if err == nil {
		_, err = io.ReadFull(ready, make([]byte, 1))
	}
	if err != nil {
		_ = cmd.Process.Kill()
		return fmt.Errorf("start %s: %w\n%s", gatewayProgram, errors.Join(err, cmd.Wait()), tail(log.Name()))
	}
	return cmd.Process.Release()
}

// masquerade gives packets that leave the hub its address, since the gateway knows no other.
func masquerade(lab string) error {
	ns, err := netns.GetFromPath(netnsPath(lab, hub))
	if err != nil {
		return err
	}
	defer ns.Close()
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)))
	if err != nil {
		return err
	}
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "gateway"})
	chain := conn.AddChain(&nftables.Chain{
		Name: "postrouting", Table: table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: portName(gatewayDevice)},
		&expr.Masq{},
	}})
	return conn.Flush()
}
