package machine

import (
	"os"
	"strings"
)

// HardwareID returns the UUID in the machine's firmware, or "" if it has none. Unlike /etc/machine-id, it is not copied with the disk.
func HardwareID() string {
	id, _ := os.ReadFile("/sys/class/dmi/id/product_uuid") // many ARM boards lack it
	return strings.TrimSpace(string(id))
}
