package alerts_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/alerts/alertsapi"
)

func TestChannels(t *testing.T) {
	type spec = alertsapi.ChannelSpec
	// The server takes heartbeats, and quotes the URL when it refuses a message.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			http.Error(w, "cannot post to "+r.RequestURI, http.StatusGone)
		}
	}))
	defer server.Close()
	url := server.URL + "/sesame"
	// output gets the log, the audit log and all responses.
	output, _ := os.Create(t.TempDir() + "/output")
	defer output.Close()
	r := apitest.New(t, func(c *api.Config) { c.Audit, c.Logger = output, slog.New(slog.NewTextHandler(output, nil)) })
	do := func(method, path string, body any) apitest.Response {
		response := r.Do(method, alertsapi.List.Path+path, body)
		output.Write(response.Body)
		return response
	}
	add := func(s spec, url string) apitest.Response {
		return do("POST", "", alertsapi.AddChannel{ChannelSpec: s, URL: url})
	}

	add(spec{Name: url}, "ops").Want(400, "needs a name")
	add(spec{Name: "ops"}, url+"%").Want(400, "malformed")
	add(spec{Name: "ops", Stack: url}, url).Want(400, "one stack")
	add(spec{Name: "ops", Wait: -1}, url).Want(400, "negative")
	add(spec{Name: "ops", Heartbeat: time.Minute}, "slack+"+url).Want(400, "monitor")
	add(spec{Name: "ops", Heartbeat: time.Minute, Logs: true}, url).Want(400, "no other options")
	do("GET", "", nil).Want(200, "[]")

	add(spec{Name: "ops", Stack: "shpo"}, "slack+"+url).Want(201, "no stack")
	add(spec{Name: "ops"}, url).Want(409, "already exists")
	add(spec{Name: "alive", Heartbeat: time.Minute}, url).Want(201, `"Kind":"heartbeat"`)
	do("GET", "", nil).Want(200, `"Kind":"slack"`)
	do("POST", "/alive/test", nil).Want(204, "")
	do("POST", "/ops/test", nil).Want(502, "410 Gone")
	for i := range 30 {
		add(spec{Name: fmt.Sprint(i)}, url).Want(201, "")
	}
	add(spec{Name: "more"}, url).Want(400, "at most 32")
	do("DELETE", "/ops", nil).Want(204, "")
	do("DELETE", "/ops", nil).Want(404, "not found")
	do("POST", "/ops/test", nil).Want(404, "not found")

	if all, _ := os.ReadFile(output.Name()); strings.Contains(string(all), "sesame") || !strings.Contains(string(all), `"name":"alive"`) {
		t.Errorf("want the names in the audit log, and the URL nowhere; got %s", all)
	}
}
