package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
)

// A request that arrived before the shutdown gets its response, although the server had not even accepted its connection.
func TestPendingRequestIsServed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := io.WriteString(client, "GET /healthz HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if !queued(l) {
		t.Error("the connection is not in the listener's queue")
	}
	server := newDrainingServer(l, newHandler(&chats{ctx: t.Context()}))
	go func() { _ = server.serve() }() // until the shutdown
	if err := server.shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(client), nil)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", response, err)
	}
}
