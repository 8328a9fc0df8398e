package witness

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/internal/tick"
)

// The daemon writes a line every linePeriod, and counts as frozen after frozenAfter without one. The managers wait much longer for a node
// whose kernel responds.
const linePeriod, frozenAfter = 3 * time.Second, 8 * time.Second

// Node is what a witness needs to speak for a node.
type Node struct {
	// Credentials is the result of certs.Keeper.Export.
	Credentials []byte
	// Managers has their control addresses.
	Managers []string
	// Source is the address that connections start from, or the zero value if the routes choose it.
	Source netip.Addr
}

// orders is what a witness reads from its pipe.
type orders struct {
	Node
	Engine string
	// The witness works while the file at Path contains Token.
	Path, Token string
}

// Supervisor is the daemon's side.
type Supervisor struct {
	// Path is that of the file that names the current witness.
	Path string
	// Engine is the path of the engine's socket.
	Engine string
	Logger *slog.Logger
}

// waiting is a witness that waits.
type waiting struct {
	node Node
	cmd  *exec.Cmd
	// input is the other end of its standard input.
	input *os.File
}

// Run ends the former witness, and keeps one waiting with the current result of node. When ctx ends, that one begins to report.
func (k *Supervisor) Run(ctx context.Context, node func() Node) {
	var w *waiting
	for failing := false; ; {
		if n := node(); w == nil || !reflect.DeepEqual(w.node, n) || !w.holdBack() {
			next, err := k.start(n)
			if err == nil {
				w.kill()
				w = next
			} else if !failing {
				k.Logger.Warn("cannot start the witness, so tasks will be replaced if meshd stops", "error", err)
			}
			failing = err != nil
		}
		if !tick.Wait(ctx, linePeriod) {
			break
		}
	}
	if w != nil {
		w.input.Close()
	}
}

// Dismiss ends the witness of a node that has left its cluster. Run must have returned. k may be nil.
func (k *Supervisor) Dismiss() error {
	if k == nil {
		return nil
	}
	if err := os.Remove(k.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (k *Supervisor) start(n Node) (*waiting, error) {
	cmd, err := proc.Standby(processName, Command)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, f := range cmd.ExtraFiles {
			f.Close()
		}
	}()
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.ExtraFiles = append(cmd.ExtraFiles, theirs)
	o := orders{Node: n, Engine: k.Engine, Path: k.Path, Token: rand.Text()}
	_ = ours.SetWriteDeadline(time.Now().Add(linePeriod)) // the orders fit into the pipe, and nobody reads them yet
	if err := errors.Join(json.NewEncoder(ours).Encode(o), ours.Close()); err != nil {
		return nil, fmt.Errorf("write the orders: %w", err)
	}
	stdin, input, err := impatientInput()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	cmd.Stdin = stdin
	if err := proc.Start(cmd); err != nil {
		input.Close()
		return nil, err
	}
	w := &waiting{node: n, cmd: cmd, input: input}
	if err := durable.ReplaceUnsynced(k.Path, []byte(o.Token)); err != nil {
		w.kill()
		return nil, err
	}
	return w, nil
}

// impatientInput returns the ends of a connection whose reader gets an error after frozenAfter without data.
func impatientInput() (reader, writer *os.File, _ error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create a socket pair: %w", err)
	}
	timeout := unix.NsecToTimeval(frozenAfter.Nanoseconds())
	err = errors.Join(unix.SetsockoptTimeval(fds[0], unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout), unix.SetNonblock(fds[1], true))
	reader, writer = os.NewFile(uintptr(fds[0]), "reader"), os.NewFile(uintptr(fds[1]), "writer")
	if err != nil {
		return nil, nil, errors.Join(err, reader.Close(), writer.Close())
	}
	return reader, writer, nil
}

// holdBack tells the witness that the daemon runs. It returns false if the witness waits no more.
func (w *waiting) holdBack() bool {
	_ = w.input.SetWriteDeadline(time.Now().Add(linePeriod)) // the write then reports the error
	_, err := w.input.WriteString("\n")
	return err == nil
}

// kill ends the witness. w may be nil.
func (w *waiting) kill() {
	if w != nil {
		_ = w.cmd.Process.Kill() // it may have ended
		w.input.Close()
	}
}
