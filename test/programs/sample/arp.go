package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// arpWait is how long responses to one request are collected.
const arpWait = 50 * time.Millisecond

// askARP returns a function that lists the MAC addresses that respond for an IPv4 address on eth0. Each request names a random sender, so that
// the responses leave this machine's neighbour table alone.
func askARP(address string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) {
		device, err := net.InterfaceByName("eth0")
		if err != nil {
			return "", err
		}
		protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP))
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(protocol))
		if err != nil {
			return "", err
		}
		socket := os.NewFile(uintptr(fd), "arp")
		defer socket.Close()
		sender := []byte{2, 0, 0, 0, 0, 0}
		rand.Read(sender[1:])
		packet := slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, 1}, sender, make([]byte, 10), []byte(net.ParseIP(address).To4())) // RFC 826
		all := &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: device.Index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
		if err := unix.Sendto(fd, packet, 0, all); err != nil {
			return "", err
		}
		var responders []string
		for err = socket.SetReadDeadline(time.Now().Add(arpWait)); err == nil; {
			if _, err = socket.Read(packet); err == nil && bytes.Equal(packet[18:24], sender) {
				responders = append(responders, net.HardwareAddr(packet[8:14]).String())
			}
		}
		if len(responders) == 0 {
			return "", err
		}
		return strings.Join(responders, ","), nil
	}
}
