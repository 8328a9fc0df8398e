package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	pb "google.golang.org/grpc/interop/grpc_testing"
)

// window is the number of calls whose responses a report has.
const window = 40

// report is what a client has seen.
type report struct {
	Connections, Calls, Failures int      // since the start
	Responses                    []string // of the last calls; "failed" stands for an error
}

type client struct {
	mu sync.Mutex
	report
}

func (c *client) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c.mu.Lock()
	c.Connections++
	c.mu.Unlock()
	return new(net.Dialer).DialContext(ctx, network, addr)
}

func (c *client) repeat(once func() (string, error)) {
	for range time.Tick(workTime) {
		response, err := once()
		c.mu.Lock()
		if c.Calls++; err != nil {
			log.Print(err)
			c.Failures, response = c.Failures+1, "failed"
		}
		c.Responses = append(c.Responses[max(0, len(c.Responses)-window+1):], response)
		c.mu.Unlock()
	}
}

func (c *client) read() report {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.report
}

// after waits until all responses are newer than an earlier report.
func (c *client) after(earlier report) report {
	for c.read().Calls <= earlier.Calls+window {
		<-time.After(workTime)
	}
	return c.read()
}

// call repeats no failed call, and does not let gRPC wait for a working connection.
func call(host string) error {
	var rpc, posts client
	conn, err := connect(host,
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return rpc.dial(ctx, "tcp", addr) }),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Second / 4, MaxDelay: time.Second, Multiplier: 1}, MinConnectTimeout: timeout}))
	if err != nil {
		return err
	}
	go rpc.repeat(func() (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		r, err := pb.NewTestServiceClient(conn).UnaryCall(ctx, &pb.SimpleRequest{FillServerId: true})
		return r.GetServerId(), err
	})
	web := &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: posts.dial, MaxConnsPerHost: 1}}
	go posts.repeat(func() (string, error) { return post(web, "http://"+host+httpPort) })
	return http.ListenAndServe(httpPort, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		a, b := rpc.read(), posts.read()
		_ = json.NewEncoder(w).Encode(map[string]report{"gRPC": rpc.after(a), "POST": posts.after(b)}) // it fails if the test has disconnected
	}))
}

func post(web *http.Client, url string) (string, error) {
	r, err := web.Post(url, "text/plain", strings.NewReader("order"))
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if r.StatusCode != http.StatusOK {
		err = fmt.Errorf("POST: %s: %s", r.Status, body)
	}
	return string(body), err
}
