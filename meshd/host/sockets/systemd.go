package sockets

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/meshd/meshd/internal/tick"
)

// Ready notifies systemd that the daemon accepts clients. If the unit has a watchdog, it is then fed until ctx ends. That needs nothing but
// a process that runs. Later child processes do not inherit systemd's socket.
func Ready(ctx context.Context) error {
	socket := os.Getenv("NOTIFY_SOCKET")
	timeout, _ := daemon.SdWatchdogEnabled(true) // zero if the variables are invalid
	if timeout > 0 {
		go feedWatchdog(ctx, socket, timeout)
	}
	_, err := daemon.SdNotify(true, daemon.SdNotifyReady)
	return err
}

func feedWatchdog(ctx context.Context, socket string, timeout time.Duration) {
	const feedings = 6 // within the timeout, so that some may fail
	for tick.Wait(ctx, timeout/feedings) {
		if c, err := net.Dial("unixgram", socket); err == nil {
			_, _ = c.Write([]byte(daemon.SdNotifyWatchdog))
			c.Close()
		}
	}
}
