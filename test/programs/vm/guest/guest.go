// Package guest is the init process of a virtual machine for tests, and defines what it shares with the host. It mounts an overlay in
// memory on the host's files and the usual kernel file systems. It then serves the calls of an Agent on a serial port.
package guest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

// Names of the virtio port and the file system that guest and host share, and of files in the initramfs.
const (
	AgentPort   = "agent" // has one byte when the guest is ready, and then the calls of the Agent
	RootTag     = "root"  // virtiofs tag of the host's file system
	Init        = "init"
	EarlyFolder = "early"
	SetupFile   = "setup.json"
)

// Disk is a directory in which overlayfs works, as engines need for their layers. It does not work on top of the root's overlayfs.
const Disk = "/var/lib/meshd-lab"

// Folders returns the directories of the initramfs. All but EarlyFolder are mount points.
func Folders() []string {
	return []string{"dev", "proc", "sys", "host", "layer", "root", EarlyFolder}
}

// Setup describes how the guest starts. Its paths, except for Early, are those of the host.
type Setup struct {
	Early   []string // kernel modules in the initramfs, in load order
	Modules string   // directory with all modules of the kernel
	// System has the programs of another architecture, which replace the host's files. Of those, only Project remains.
	// It is empty for a guest of the host's architecture.
	System, Project string
	Folder          string // working directory of all programs
	Environment     []string
}

// agentArgument makes the init program serve the Agent.
const agentArgument = "agent"

// IsInit reports whether this process was started as the init program of a guest.
func IsInit() bool { return os.Args[0] == "/"+Init }

// Main runs the guest, and does not return. Errors go to the console, which the host prints if it gets no response.
func Main() {
	run := boot
	if len(os.Args) > 1 && os.Args[1] == agentArgument {
		run = serve
	}
	fmt.Println("init:", run())
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	select {}
}

// boot starts the agent in a process of its own. The init process must reap all orphans, and would take the statuses of its programs.
func boot() error {
	text, err := os.ReadFile("/" + SetupFile)
	if err != nil {
		return err
	}
	var setup Setup
	if err := json.Unmarshal(text, &setup); err != nil {
		return err
	}
	for _, module := range setup.Early {
		if err := load("/" + module); err != nil {
			return fmt.Errorf("load %s: %w", module, err)
		}
	}
	if err := setup.mountAll(); err != nil {
		return err
	}
	agent := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{os.Args[0], agentArgument},
		Dir: setup.Folder, Env: setup.Environment, Stdout: os.Stdout, Stderr: os.Stderr,
	}
	if err := agent.Start(); err != nil {
		return err
	}
	for {
		pid, err := unix.Wait4(-1, nil, 0, nil)
		switch {
		case pid == agent.Process.Pid:
			return errors.New("the agent has ended")
		case err != nil && !errors.Is(err, unix.EINTR):
			return err
		}
	}
}

func serve() error {
	text, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip link set lo up: %w: %s", err, strings.TrimSpace(string(text)))
	}
	// The Docker Engine enables forwarding, too. New namespaces inherit the setting, and the load balancer of Swarm relies on it in its own.
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0); err != nil {
		return err
	}
	host, err := port(AgentPort)
	if err != nil {
		return err
	}
	server := rpc.NewServer()
	if err := server.Register(&Agent{}); err != nil {
		return err
	}
	if _, err := host.Write([]byte{0}); err != nil {
		return err
	}
	server.ServeConn(host)
	return errors.New("the host has closed its port")
}
