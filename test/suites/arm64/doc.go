// Package arm64 tests the package for arm64 on emulated machines with that processor. They run Debian 13 with its systemd and its
// Docker Engine.
package arm64
