package guard

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The path of a container's cgroup contains its ID, with all cgroup drivers and versions. So the guard finds the processes without the
// engine, also if meshd has never learned their PIDs.
var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// firstProcess matches the status of a process with PID 1 in a nested namespace.
var firstProcess = regexp.MustCompile(`(?m)^NSpid:\t.*\t1$`)

// send sends signals to containers, and returns those that have processes. SIGKILL goes to all processes of a container, and other
// signals only to the first one, as with docker stop. complete is false if the processes could not be listed.
func send(signals map[string]syscall.Signal) (running map[string]bool, complete bool) {
	if len(signals) == 0 {
		return nil, true
	}
	running = map[string]bool{}
	frozen := map[string]bool{}
	entries, err := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if container := containerOf(pid, signals); container != "" {
			running[container] = true
			signalProcess(pid, container, signals)
			if m := freezer.FindStringSubmatch(procFile(pid, "cgroup")); m != nil && signals[container] == unix.SIGKILL && strings.Contains(m[1], container) {
				frozen[m[1]] = true
			}
		}
	}
	for cgroup := range frozen { // last, so that no process continues
		thaw(cgroup)
	}
	return running, err == nil
}

// Signal sends a signal to a container without the engine.
func Signal(container string, sig syscall.Signal) { send(map[string]syscall.Signal{container: sig}) }

func signalProcess(pid int, container string, signals map[string]syscall.Signal) {
	process, err := os.FindProcess(pid)
	if err != nil {
		return
	}
	defer func() { _ = process.Release() }()
	// process has a pidfd. From here on, it cannot be confused with another one that reuses its PID.
	sig := signals[container]
	if containerOf(pid, signals) == container && (sig == unix.SIGKILL || firstProcess.MatchString(procFile(pid, "status"))) {
		_ = process.Signal(sig) // fails if it has ended
	}
}

// containerOf returns the container of a process if it is one of these, or "".
func containerOf(pid int, containers map[string]syscall.Signal) string {
	for _, id := range containerID.FindAllString(procFile(pid, "cgroup"), -1) {
		if _, found := containers[id]; found {
			return id
		}
	}
	return ""
}

// procFile returns a file about a process, or "" if the process has ended.
func procFile(pid int, name string) string {
	data, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + name)
	return string(data)
}
