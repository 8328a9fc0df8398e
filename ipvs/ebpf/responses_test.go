package ebpf

import (
	"fmt"
	"strings"
	"testing"
)

func TestStatusLinesAreCounted(t *testing.T) {
	r := newRig(t)
	r.set(vipState(backend("10.1.0.2")))
	port := 40000
	for segments, want := range map[string][4]uint64{
		"HTTP/1.1 200 OK|body|HTTP/1.1 302 Found|HTTP/1.0 404 |HTTP/1.1 502 Bad Gateway|HTTP/1.1 500": {1, 1, 1, 2},
		"HTTP/1.1 100 Continue|HTTP/1.1 201 Created":                                                  {1},
		"HTTP/1.1 101 Switching Protocols|HTTP/1.1 500 in a message":                                  {},
		"+OK another protocol|HTTP/1.1 500 in its data":                                               {},
		"HTTP/2.0 500 x|HTTP/1.1 500 x":                                                               {},
		"HTTP/1.1 200 OK|HTTP/1.1 600 x|HTTP/1.1 x00 x|HTTP/1.1-500 x|HTTP/1.1 5":                     {1},
	} {
		port++
		client := fmt.Sprint("10.1.0.9:", port)
		r.container(net1, tcp(client, vip+":80", syn))
		r.tunnel(net1, nodeB, tcp("10.1.0.2:80", client, syn|ack))
		r.container(net1, withPayload(tcp(client, vip+":80", ack), "HTTP/1.1 500 of the client"))
		for data := range strings.SplitSeq(segments, "|") {
			if got := r.tunnel(net1, nodeB, withPayload(tcp("10.1.0.2:80", client, ack), data)); string(got.payload) != data {
				t.Errorf("%q has become %q", data, got.payload)
			}
		}
		all, err := r.b.TakeResponses()
		var got [4]uint64
		for _, n := range all {
			if got = [4]uint64{n.Succeeded, n.Redirected, n.Rejected, n.Failed}; n.Client.String() != "10.1.0.9" {
				t.Errorf("the client is %v", n.Client)
			}
		}
		if got != want || len(all) > 1 || err != nil {
			t.Errorf("%s: got %+v, %v, want %v", segments, all, err, want)
		}
	}
}
