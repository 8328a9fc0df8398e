package wireguard

import (
	"bytes"
	"net"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshd/meshd/test/support/need"
)

func TestZeroChecksum(t *testing.T) {
	need.Network(t)
	runtime.LockOSThread() // the thread and its namespace end with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	device, err := tun.CreateTUN("t0", 1400)
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	_ = device.File().SetReadDeadline(time.Now().Add(time.Minute))
	if out, err := exec.Command("sh", "-c", "ip link set t0 up && ip address add 2001:db8::1/64 dev t0 nodad").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	conn, err := net.DialUDP("udp6", nil, &net.UDPAddr{IP: net.ParseIP("2001:db8::2"), Port: 9})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	send := func(payload []byte) []byte {
		packet, sizes := make([]byte, 1500), []int{0}
		_, err := conn.Write(payload)
		for err == nil && packet[6] != unix.IPPROTO_UDP {
			_, err = checksummed{device}.Read([][]byte{packet}, sizes, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		return packet[:sizes[0]]
	}
	packet := send(send([]byte{0, 0})[46:48]) // a payload that is the checksum of the rest makes it zero
	if !bytes.Equal(packet[46:48], []byte{0xff, 0xff}) {
		t.Errorf("the checksum is %x", packet[46:48])
	}
	clear(packet[46:48])
	packet[48]++
	if correctZero(packet); packet[46] != 0 {
		t.Error("an omitted checksum was replaced")
	}
}
