package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// resend is the time after which an unanswered datagram is repeated once, since a busy machine may lose one.
const resend = 700 * time.Millisecond

// datagramTo returns a function that sends a datagram from a new socket. It returns the first word of the answer, which is the hostname.
func datagramTo(address string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		var dialer net.Dialer
		conn, err := dialer.DialContext(ctx, "udp", address)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		end, _ := ctx.Deadline()
		var failed error
		for _, until := range []time.Time{time.Now().Add(resend), end} {
			if _, err := conn.Write([]byte("probe")); err != nil {
				failed = err // the error of the previous datagram, which was refused
				continue
			}
			if err := conn.SetReadDeadline(until); err != nil {
				return "", err
			}
			answer := make([]byte, 1500)
			n, err := conn.Read(answer)
			if err == nil {
				name, _, _ := strings.Cut(string(answer[:n]), " ")
				return name, nil
			}
			failed = err
		}
		return "", failed
	}
}

// flow sends numbered datagrams from one socket. The answers must come from the same task.
type flow struct {
	address string

	mu   sync.Mutex // guards the following fields
	conn net.Conn
	host string
	sent int
}

func (f *flow) call(ctx context.Context) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	end, _ := ctx.Deadline()
	if err := ctx.Err(); err != nil {
		return "", errors.New("not started: the previous datagram took too long")
	}
	if err := f.dial(ctx); err != nil {
		return "", err
	}
	f.sent++
	if _, err := f.conn.Write(strconv.AppendInt(nil, int64(f.sent), 10)); err != nil {
		return "", fmt.Errorf("send datagram %d: %w", f.sent, err)
	}
	host, err := f.answer(end)
	switch {
	case err != nil:
		return "", fmt.Errorf("datagram %d was lost: %w", f.sent, err)
	case f.host != "" && host != f.host:
		return "", fmt.Errorf("broke %s: datagram %d went to %s", f.host, f.sent, host)
	}
	f.host = host
	return host, nil
}

func (f *flow) dial(ctx context.Context) error {
	if f.conn != nil {
		return nil
	}
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "udp", f.address)
	if err == nil {
		f.conn = conn
	}
	return err
}

// answer waits for the answer to the last datagram. It ignores late answers to earlier ones.
func (f *flow) answer(until time.Time) (host string, err error) {
	if err := f.conn.SetReadDeadline(until); err != nil {
		return "", err
	}
	buffer := make([]byte, 1500)
	for {
		n, err := f.conn.Read(buffer)
		if err != nil {
			return "", err
		}
		if words := strings.Fields(string(buffer[:n])); len(words) == 3 && words[2] == strconv.Itoa(f.sent) {
			return words[0], nil
		}
	}
}

// holder makes calls over persistent connections. It does not use http.Transport, which replaces a connection if its writing goroutine got no processor for
// 50 ms. That would look like a lost connection.
type holder struct {
	url  string
	turn atomic.Uint64
	held []*held
}

// held is one connection. Its calls run one after another.
type held struct {
	mu      sync.Mutex
	conn    net.Conn
	answers *bufio.Reader
	// host is the task that the connection leads to, or empty before the first answer.
	host string
}

func newHolder(url string, n int) *holder {
	h := &holder{url: url + "?" + hostnameOnly}
	for range n {
		h.held = append(h.held, &held{})
	}
	return h
}

func (h *holder) call(ctx context.Context) (string, error) {
	c := h.held[h.turn.Add(1)%uint64(len(h.held))]
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return "", errors.New("not started: the previous call on this connection took too long")
	}
	was := ""
	if c.conn != nil {
		was = c.host
	}
	body, err := c.get(ctx, h.url)
	if err == nil {
		c.host = hostnameIn(body)
		return c.host, nil
	}
	if c.conn != nil {
		_ = c.conn.Close() // the next call opens a new one
	}
	c.conn, c.host = nil, ""
	if was != "" {
		err = fmt.Errorf("broke %s: %w", was, err)
	}
	return "", err
}

// get sends a request over the existing connection, or over a new one if there is none.
func (c *held) get(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	if c.conn == nil {
		if c.conn, err = new(net.Dialer).DialContext(ctx, "tcp", req.URL.Host); err != nil {
			return nil, err
		}
		c.answers = bufio.NewReader(c.conn)
	}
	end, _ := ctx.Deadline()
	if err := errors.Join(c.conn.SetDeadline(end), req.Write(c.conn)); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.answers, req)
	if err != nil {
		return nil, err
	}
	body, err := bodyOf(resp)
	if err == nil && resp.Close { // the server ends in an orderly way
		_ = c.conn.Close()
		c.conn = nil
	}
	return body, err
}
