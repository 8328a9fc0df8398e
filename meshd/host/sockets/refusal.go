package sockets

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/report"
)

// refusalTime is how long a failed daemon answers. A client that gets an answer to its ping sends its request within that time.
const refusalTime = 500 * time.Millisecond

// Standby returns a function that tells the clients at systemd's socket why the daemon has failed. They would otherwise wait for as long
// as systemd restarts it in vain. The function does nothing without such a socket. Standby must be called before Open.
func Standby() (refuse func(why error)) {
	const first = 3 // sd_listen_fds(3)
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return func(error) {}
	}
	fd, err := unix.FcntlInt(first, unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return func(error) {}
	}
	f := os.NewFile(uintptr(fd), "meshd.socket")
	return func(why error) {
		defer f.Close()
		if l, err := net.FileListener(f); err == nil {
			refuseFor(l, refusalTime, report.Failed+why.Error()+"; see journalctl -u meshd")
		}
	}
}

// refuseFor answers all requests with an error for some time, and closes l.
func refuseFor(l net.Listener, d time.Duration, message string) {
	srv := http.Server{Handler: refusal(message), ReadHeaderTimeout: d}
	srv.SetKeepAlivesEnabled(false) // the client's next request may be for a daemon that works
	time.AfterFunc(d, func() { _ = l.Close() })
	_ = srv.Serve(l)
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	_ = srv.Shutdown(ctx)
}

// refusal sends an error in the format of the Docker API.
func refusal(message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": message})
	}
}
