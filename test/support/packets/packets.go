// Package packets finds faults of the data plane that TCP hides by sending a packet again: lost SYNs and wrong checksums. It imports
// nothing of the product, so the tests of every package may use it.
package packets

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// firstTimeout is a little less than the second after which Linux repeats a SYN.
const firstTimeout = 900 * time.Millisecond

// LostSYN reports whether the first SYN of a new TCP connection got no response. Call it before anything is sent, with the time at
// which dialing began.
//
// A client also repeats its SYN for two other reasons:
//   - The processor is busy. Then the response is to the first SYN, and its timestamp gives a round trip of a second or more (RFC 7323,
//     section 4.1).
//   - The server still has an old connection with the same ports, and responds with a challenge ACK (RFC 5961, section 4.2). Then the
//     client resets that connection, and repeats its SYN within milliseconds.
func LostSYN(c net.Conn, began time.Time) (lost bool) {
	tcp, ok := c.(*net.TCPConn)
	if !ok || time.Since(began) < firstTimeout {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails only for a closed connection
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		lost = err == nil && info.Total_retrans > 0 && time.Duration(info.Rtt)*time.Microsecond < firstTimeout
	})
	return lost
}

// CountersCommand returns a command that prints the counters of a named network namespace.
func CountersCommand(namespace string) []string {
	return []string{"ip", "netns", "exec", namespace, "nstat", "--ignore", "--noupdate"}
}

// ChecksumErrors returns the counters of wrong checksums in the output of CountersCommand, which omits those that are zero.
func ChecksumErrors(counters string) (errors []string) {
	for line := range strings.Lines(counters) {
		fields := strings.Fields(line)
		if len(fields) > 1 && strings.HasSuffix(fields[0], "CsumErrors") {
			errors = append(errors, fields[0]+" "+fields[1])
		}
	}
	return errors
}

// CheckChecksums fails the test if a named network namespace has received a packet with a wrong checksum.
func CheckChecksums(t testing.TB, namespace string) {
	t.Helper()
	command := CountersCommand(namespace)
	counters, _ := exec.Command(command[0], command[1:]...).Output() // the test may have removed the namespace
	if errors := ChecksumErrors(string(counters)); len(errors) > 0 {
		t.Errorf("%s received wrong checksums: %s", namespace, strings.Join(errors, ", "))
	}
}
