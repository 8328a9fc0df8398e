// Package guest is the init process of the virtual machine of a test, and defines the names that it shares with the host. It mounts
// an overlay in memory on the host's files and the usual kernel file systems, runs one program, reports its exit status and powers the machine off.
package guest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Names of the virtio ports and the file system that guest and host share, and of files in the initramfs.
const (
	OutputPort  = "output" // the program's output
	StatusPort  = "status" // Begun, followed by the program's exit status in decimal
	Begun       = "begun"  // written just before the program starts
	RootTag     = "root"   // virtiofs tag of the host's file system
	Init        = "init"
	EarlyFolder = "early"
	TaskFile    = "task.json"
)

// Folders returns the directories of the initramfs. All but EarlyFolder are mount points.
func Folders() []string {
	return []string{"dev", "proc", "sys", "host", "layer", "root", EarlyFolder}
}

// Task describes what the guest runs.
type Task struct {
	Early       []string // kernel modules in the initramfs, in load order
	Modules     string   // directory with all modules of the kernel, in the host's file system
	Folder      string   // working directory of the program
	Command     []string
	Environment []string
}

// cannotRun is the exit status if the program could not be started, the same as that of env(1).
const cannotRun = 126

// Main runs the task and powers the machine off.
func Main() {
	if err := run(); err != nil {
		fmt.Println("init:", err) // goes to the console, which the host prints if it receives no status
	}
	unix.Sync()
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}

func run() error {
	text, err := os.ReadFile("/" + TaskFile)
	if err != nil {
		return err
	}
	var task Task
	if err := json.Unmarshal(text, &task); err != nil {
		return err
	}
	for _, module := range task.Early {
		if err := load("/" + module); err != nil {
			return fmt.Errorf("load %s: %w", module, err)
		}
	}
	if err := mountAll(task.Modules); err != nil {
		return err
	}
	output, err := port(OutputPort)
	if err != nil {
		return err
	}
	report, err := port(StatusPort)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(report, Begun); err != nil {
		return err
	}
	status, err := task.run(output)
	if err != nil {
		fmt.Fprintln(output, "vm:", err)
		status = cannotRun
	}
	_, err = report.WriteString(strconv.Itoa(status))
	return err
}

// run runs the program until it exits. As the init process it also reaps orphaned processes.
func (t Task) run(output *os.File) (int, error) {
	for _, variable := range t.Environment {
		if name, value, ok := strings.Cut(variable, "="); ok {
			os.Setenv(name, value) // exec.Command searches the PATH of the host
		}
	}
	if text, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		return 0, fmt.Errorf("ip link set lo up: %w: %s", err, text)
	}
	// The Docker Engine enables forwarding, too. New namespaces inherit the setting, and the load balancer of Swarm relies on it in its own.
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0); err != nil {
		return 0, err
	}
	program := exec.Command(t.Command[0], t.Command[1:]...)
	program.Dir, program.Stdout, program.Stderr = t.Folder, output, output
	if err := program.Start(); err != nil {
		return 0, err
	}
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, unix.EINTR) || err == nil && pid != program.Process.Pid:
		case err != nil:
			return 0, err
		case status.Signaled():
			return 128 + int(status.Signal()), nil
		default:
			return status.ExitStatus(), nil
		}
	}
}
