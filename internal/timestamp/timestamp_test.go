package timestamp

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/moby/moby/client"
)

func TestParse(t *testing.T) {
	now := time.Unix(864000, 0).In(time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"0": "0.000000000", "12.5": "12.500000000", "1m": "863940.000000000", "-1m": "864060.000000000",
		"1970-01-02": "82800.000000000", "1970-01-02Z": "86400.000000000", "1970-01-02T00:00:01.5-01:00": "90001.500000000",
	} {
		if got, err := Parse(text, now); err != nil || FormatUnix(got) != want {
			t.Errorf("%s: got %s, %v; want %s", text, FormatUnix(got), err, want)
		}
	}
}

// Docker's client has the engine's parser, and sends its result in the query.
func TestParseAgreesWithDocker(t *testing.T) {
	sent := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { sent <- r.FormValue("since") }))
	defer server.Close()
	docker, err := client.New(client.WithHost("tcp://"+server.Listener.Addr().String()), client.WithAPIVersion(client.MaxAPIVersion))
	if err != nil {
		t.Fatal(err)
	}
	defer docker.Close()
	texts := []string{"0", "7", "+7", "-7", "7.", ".7", "7.25", "7.1234567891", "7.2x", "1e9", "3d", "now", "2026", "2026-01", "20260102"}
	for _, date := range []string{"2026-01-02", "2026-07-02", "2026-02-30"} {
		for _, clock := range []string{"", "T", "T03", "T03:04", "T03:04:05", "T03:04:05.678", "T24:00", " 03:04"} {
			for _, zone := range []string{"", "Z", "+05:30", "-08:00", "+0530", " UTC"} {
				texts = append(texts, date+clock+zone)
			}
		}
	}
	for _, text := range texts {
		got, err := Parse(text, time.Now())
		logs, refused := docker.ContainerLogs(t.Context(), "any", client.ContainerLogsOptions{Since: text})
		if (err == nil) != (refused == nil) {
			t.Errorf("%q: got the error %v, and Docker %v", text, err, refused)
		}
		if refused != nil {
			continue
		}
		logs.Close()
		if want, _ := ParseUnix(<-sent); !got.Equal(want) {
			t.Errorf("%q: got %v, and Docker %v", text, got, want)
		}
	}
}
