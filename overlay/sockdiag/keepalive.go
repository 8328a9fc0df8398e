package sockdiag

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// A silent peer gets so many probes, at this interval in seconds. maxKeepIdle is the kernel's limit.
const keepCount, keepInterval, maxKeepIdle = 6, 10, 32767

// KeepAlive turns TCP keepalive on for sockets of the processes in a network namespace. The values are the times of silence after which
// the kernel probes. It ends a connection whose peer then does not respond for a minute. Unlike Tickle, such probes pass all firewalls.
func KeepAlive(ns *os.File, sockets map[Socket]time.Duration) error {
	links := map[string]time.Duration{}
	for s, silence := range sockets {
		links[fmt.Sprintf("socket:[%d]", s.inode)] = silence
	}
	want, err := ns.Stat()
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range processes {
		if is, gone := os.Stat(dir + "/ns/net"); gone != nil || !os.SameFile(is, want) {
			continue
		}
		files, _ := filepath.Glob(dir + "/fd/*")
		for _, file := range files {
			if link, _ := os.Readlink(file); links[link] > 0 { // it is empty if the file was closed
				err = errors.Join(err, keepAlive(filepath.Base(dir), filepath.Base(file), link, links[link]))
				delete(links, link)
			}
		}
	}
	return err
}

func keepAlive(process, file, link string, silence time.Duration) error {
	pid, _ := strconv.Atoi(process) // both are numbers
	theirs, _ := strconv.Atoi(file)
	handle, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return os.NewSyscallError("pidfd_open", err)
	}
	defer unix.Close(handle)
	fd, err := unix.PidfdGetfd(handle, theirs, 0)
	if err != nil {
		return os.NewSyscallError("pidfd_getfd", err)
	}
	defer unix.Close(fd)
	if now, _ := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd)); now != link { // the process has used the number again
		return nil
	}
	return errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepCount),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepInterval),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, min(int(silence.Seconds()), maxKeepIdle)), // it counts the past silence
	)
}
