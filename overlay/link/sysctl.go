package link

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Sysctl reads a setting below /proc/sys. Those below net/ belong to the calling thread's network namespace.
// It returns "" for a setting that the kernel does not have.
func Sysctl(path string) (string, error) {
	b, err := os.ReadFile(filepath.Join("/proc/sys", path))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}

// PutSysctl changes a setting.
func PutSysctl(path, value string) error {
	if err := os.WriteFile(filepath.Join("/proc/sys", path), []byte(value), 0o644); err != nil {
		return fmt.Errorf("set %s to %s: %w", path, value, err)
	}
	return nil
}

// enableIPv6 enables IPv6 on a device of ours, without automatic addresses or routes.
func enableIPv6(name string) error {
	for _, s := range []struct{ key, value string }{{"addr_gen_mode", "1"}, {"accept_ra", "0"}, {"accept_redirects", "0"}, {"disable_ipv6", "0"}} {
		if err := putIfPresent("net/ipv6/conf/"+name+"/"+s.key, s.value); err != nil {
			return err
		}
	}
	return nil
}

// disableIPv6 prevents IPv6 addresses and solicitations on a device.
func disableIPv6(name string) error {
	return putIfPresent("net/ipv6/conf/"+name+"/disable_ipv6", "1")
}

// configureHostSide sets what the node's end of a container's interface needs. Our programs check source
// addresses more strictly than the reverse path filter does. A packet whose source a program changed to an
// address of the node must not be dropped as a martian. The node must not answer ARP for others, or send
// redirects to containers.
func configureHostSide(name string) error {
	for key, value := range map[string]string{
		"rp_filter": "0", "accept_local": "1", "proxy_arp": "0", "send_redirects": "0", "accept_redirects": "0", "forwarding": "1",
	} {
		if err := putIfPresent("net/ipv4/conf/"+name+"/"+key, value); err != nil {
			return err
		}
	}
	return nil
}

// validateByMark makes the reverse path filter of the tunnel device consider the packet's mark, which
// identifies the node that sent the packet. It is needed where the kernel itself forwards.
func validateByMark(name string) error {
	return putIfPresent("net/ipv4/conf/"+name+"/src_valid_mark", "1")
}

func putIfPresent(path, value string) error {
	have, err := Sysctl(path)
	if err != nil || have == "" || have == value {
		return err
	}
	return PutSysctl(path, value)
}
