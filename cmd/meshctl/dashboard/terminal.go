package dashboard

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/coder/websocket"
	"github.com/moby/moby/client"
)

// After the browser disconnects, hangUp tries this many times, at this interval, to end the command.
const (
	hangUps        = 5
	hangUpInterval = 300 * time.Millisecond
)

// defaultCommand starts bash if the image has it, and sh otherwise.
var defaultCommand = []string{"sh", "-c", "command -v bash >/dev/null && exec bash || exec sh"}

// terminalSize is the size of the browser's terminal in characters. The browser sends it as JSON on resize.
type terminalSize struct{ Cols, Rows uint }

// shellTerminal is a command that runs in a container through Docker's exec API.
type shellTerminal struct {
	engine client.APIClient
	exec   string
	client.HijackedResponse
	ended chan struct{} // closed when there is no more output
}

// newTerminal starts a command, or a shell if command is empty.
func newTerminal(
	ctx context.Context, engine client.APIClient, container string, command []string, size terminalSize,
) (*shellTerminal, error) {
	if len(command) == 0 {
		command = defaultCommand
	}
	console := client.ConsoleSize{Height: size.Rows, Width: size.Cols}
	exec, err := engine.ExecCreate(ctx, container, client.ExecCreateOptions{
		TTY: true, ConsoleSize: console, AttachStdin: true, AttachStdout: true, AttachStderr: true, Cmd: command, Env: []string{"TERM=xterm-256color"},
	})
	if err != nil {
		return nil, err
	}
	attached, err := engine.ExecAttach(ctx, exec.ID, client.ExecAttachOptions{TTY: true, ConsoleSize: console})
	if err != nil {
		return nil, err
	}
	return &shellTerminal{engine, exec.ID, attached.HijackedResponse, make(chan struct{})}, nil
}

// readInput forwards the browser's messages until it disconnects. Binary messages are keyboard input, and text messages resize the
// terminal.
func (t *shellTerminal) readInput(ctx context.Context, socket *websocket.Conn) {
	defer t.Close()
	defer t.hangUp()
	for {
		kind, message, err := socket.Read(ctx)
		if err != nil {
			return
		}
		var size terminalSize
		switch {
		case kind == websocket.MessageBinary:
			if _, err := t.Conn.Write(message); err != nil {
				return
			}
		case json.Unmarshal(message, &size) == nil:
			_, _ = t.engine.ExecResize(ctx, t.exec, client.ExecResizeOptions{Height: size.Rows, Width: size.Cols}) // fails if the command has just ended
		}
	}
}

// hangUp ends the command after the browser has disconnected. Docker's API can neither kill the command nor close its terminal, so
// hangUp sends Ctrl-C and Ctrl-D. It repeats them because a shell may have started nested programs.
func (t *shellTerminal) hangUp() {
	const interrupt, endOfInput = "\x03", "\x04"
	for range hangUps {
		if _, err := io.WriteString(t.Conn, interrupt+endOfInput); err != nil {
			return
		}
		select {
		case <-t.ended:
			return
		case <-time.After(hangUpInterval):
		}
	}
}

// copyOutput sends the command's output to the browser until the command ends. It returns the last message for the browser.
func (t *shellTerminal) copyOutput(ctx context.Context, socket *websocket.Conn) any {
	defer t.Close()
	buffer := make([]byte, 32<<10)
	for {
		n, err := t.Reader.Read(buffer)
		if n > 0 {
			_ = socket.Write(ctx, websocket.MessageBinary, buffer[:n]) // if the browser is gone, readInput ends the command
		}
		if err != nil {
			break
		}
	}
	close(t.ended)
	ended, err := t.engine.ExecInspect(ctx, t.exec, client.ExecInspectOptions{})
	if err != nil {
		return map[string]string{"error": err.Error()}
	}
	return map[string]int{"exit": ended.ExitCode}
}
