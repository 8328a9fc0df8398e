package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// chatProtocol is the protocol that GET /chat upgrades to, so that proxies treat its connections as WebSockets. Both sides send lines.
const chatProtocol = "websocket"

// leaving is the line with which a server announces its shutdown. The client may finish its current exchange, and then opens another
// connection.
const leaving = "leaving"

// chats are the open connections of GET /chat.
type chats struct {
	ctx  context.Context // ends when the server is asked to end
	open sync.WaitGroup
}

// serve returns each line until the client closes the connection.
func (c *chats) serve(w http.ResponseWriter, r *http.Request) {
	conn, in, err := upgraded(w, r, chatProtocol)
	if err != nil {
		return
	}
	defer conn.Close()
	c.open.Add(1)
	defer c.open.Done()
	var mu sync.Mutex
	say := func(line string) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintln(conn, line) // the client may have left
	}
	stop := context.AfterFunc(c.ctx, func() { say(leaving) })
	defer stop()
	for lines := bufio.NewScanner(in); lines.Scan(); {
		say(lines.Text())
	}
}

// wait waits until all clients have left, or until ctx ends.
func (c *chats) wait(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		c.open.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// chat sends one line after the other, and expects each of them back.
type chat struct {
	url     string
	timeout time.Duration

	mu    sync.Mutex // guards the following fields
	conn  io.ReadWriteCloser
	lines *bufio.Reader
	host  string // the task
	sent  int
}

func (c *chat) call(ctx context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ctx.Err() != nil {
		return "", errors.New("not started: the previous line took too long")
	}
	if c.conn == nil {
		var err error
		if c.conn, c.host, err = upgrade(c.url, chatProtocol, c.timeout); err != nil {
			c.conn = nil
			return "", err
		}
		c.lines = bufio.NewReader(c.conn)
	}
	conn := c.conn
	late := time.AfterFunc(c.timeout, func() { conn.Close() }) // calls that had to wait for this one may take as long
	last, err := c.exchange()
	if late.Stop(); err != nil || last {
		c.conn.Close()
		c.conn = nil
	}
	if err != nil {
		return "", fmt.Errorf("broke %s: %w", c.host, err)
	}
	return c.host, nil
}

// exchange sends a line and waits until it has come back. It reports whether the server is about to end.
func (c *chat) exchange() (last bool, err error) {
	c.sent++
	want := strconv.Itoa(c.sent)
	if _, err := fmt.Fprintln(c.conn, want); err != nil {
		return false, err
	}
	for {
		line, err := c.lines.ReadString('\n')
		switch {
		case err != nil:
			return last, fmt.Errorf("line %s did not come back: %w", want, err)
		case line == leaving+"\n":
			last = true
		case line == want+"\n":
			return last, nil
		default:
			return last, fmt.Errorf("line %s came back as %q", want, line)
		}
	}
}
