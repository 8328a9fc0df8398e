package multicast

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/proc"
)

// answerTime is how long a relay may take to start or to answer. It usually takes milliseconds.
const answerTime = 20 * time.Second

// process is a connection to a running relay.
type process struct {
	*os.Process
	conn net.Conn
	// responses is closed when the connection has ended.
	responses chan response
	// outdated says that the relay runs another program than this process.
	outdated bool
	// holds is the last state that the relay has applied without an error.
	holds []byte
}

// adopt connects to the relay that listens at a path. ended is called when the connection ends.
func adopt(path string, ended func()) (*process, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	peer, err := proc.Peer(conn)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	relay, _ := os.FindProcess(int(peer.Pid)) // it never fails on Unix
	p := connect(relay, conn, ended)
	own, _ := os.Stat("/proc/self/exe")
	its, _ := os.Stat(fmt.Sprintf("/proc/%d/exe", peer.Pid))
	p.outdated = !os.SameFile(own, its)
	return p, nil
}

// start starts a relay that listens at a path, and returns when it answers.
func start(path string, ended func()) (*process, error) {
	listener, err := listenPrivately(path)
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("unix", path) // first, so that the relay notices if this process ends
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	cmd := proc.Self(os.Args[0], Command)
	cmd.ExtraFiles = []*os.File{listener}
	if err := errors.Join(proc.Start(cmd), listener.Close()); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	p := connect(cmd.Process, conn, ended)
	_, err = p.call(nil)
	return p, err
}

// listenPrivately returns a listening socket to which no other user can connect, whatever the umask.
func listenPrivately(path string) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	_ = os.Remove(path) // Bind fails if it is still there
	if err := errors.Join(unix.Fchmod(fd, 0o600), unix.Bind(fd, &unix.SockaddrUnix{Name: path}), unix.Listen(fd, 1)); err != nil {
		return nil, errors.Join(fmt.Errorf("listen on %s: %w", path, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), path), nil
}

func connect(relay *os.Process, conn net.Conn, ended func()) *process {
	p := &process{Process: relay, conn: conn, responses: make(chan response, 1)}
	go func() {
		defer ended()
		defer close(p.responses)
		for in := json.NewDecoder(conn); ; {
			var r response
			if in.Decode(&r) != nil {
				return
			}
			p.responses <- r
		}
	}()
	return p
}

// call sends an encoded state, or nil for none. It kills a relay that does not answer, since that may have outdated rules.
func (p *process) call(state []byte) (response, error) {
	if state == nil {
		state = []byte("null")
	}
	timeout := time.AfterFunc(answerTime, func() { _ = p.conn.Close() })
	defer timeout.Stop()
	_, _ = fmt.Fprintf(p.conn, "%s\n", state) // if this fails, so does reading
	r, ok := <-p.responses
	if !ok {
		p.stop()
		return r, errors.New("its process has ended or does not answer")
	}
	return r, nil
}

// running reports whether p is a relay that is still connected. No call may be in progress.
func (p *process) running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.responses:
		return false
	default:
		return true
	}
}

// stop kills the relay. p may be nil.
func (p *process) stop() {
	if p != nil {
		_ = p.Kill()
		_ = p.conn.Close()
	}
}
