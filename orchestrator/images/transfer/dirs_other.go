//go:build !linux

package transfer

// rootInUse returns "", because containerd runs in a virtual machine.
func rootInUse(string) string { return "" }
