package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/meshd/meshd/meshd/report"
)

// addExec adds Docker's exec API. The command echoes each line of input until "exit". sizes receives resize requests, and rest
// receives the input after the last complete line.
func (a *api) addExec(t *testing.T) (sizes, rest chan string) {
	sizes, rest = make(chan string, 1), make(chan string, 1)
	a.HandleFunc("GET /v1.52/tasks", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"NodeID":"n1","Slot":1,"Status":{"State":"running","ContainerStatus":{"ContainerID":"web.1-container"}}}]`)
	})
	a.HandleFunc("POST /mesh/nodes/n1/v1.52/containers/{id}/exec", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.PathValue("id") != "web.1-container" || !strings.Contains(string(body), `"Cmd":["top","-d 1"]`) || !strings.Contains(string(body), `"ConsoleSize":[24,80]`) {
			t.Errorf("container %s: %s", r.PathValue("id"), body)
		}
		fmt.Fprint(w, `{"Id":"e1"}`)
	})
	a.HandleFunc("POST /mesh/nodes/n1/v1.52/exec/e1/start", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.RequestURI, report.AsUserPath) || !strings.Contains(r.Header.Get(report.UserHeader), `"dan"`) {
			t.Errorf("the stream is not dan's: %s, %v", r.RequestURI, r.Header)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
		for {
			line, err := buffered.ReadString('\n')
			if err != nil {
				rest <- line
				return
			}
			if line == "exit\n" {
				return
			}
			fmt.Fprintf(conn, "you typed %s", line)
		}
	})
	a.HandleFunc("POST /mesh/nodes/n1/v1.52/exec/e1/resize", func(_ http.ResponseWriter, r *http.Request) { sizes <- r.URL.RawQuery })
	a.HandleFunc("GET /mesh/nodes/n1/v1.52/exec/e1/json", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"ID":"e1","ExitCode":3}`) })
	return sizes, rest
}

// openShell opens a terminal as the dashboard's page does.
func openShell(t *testing.T, a *api) *websocket.Conn {
	t.Helper()
	_, address := a.serve(t, func(c *Config) { c.Users = team(t) })
	b := newBrowser(t, address)
	b.login("dan", password)
	socket, _, err := websocket.Dial(t.Context(), address+"/shell?task=web.1&cols=80&rows=24&command=top+'-d+1'", &websocket.DialOptions{
		HTTPHeader:   http.Header{"Cookie": {b.cookie.Name + "=" + b.cookie.Value}, "Origin": {address}},
		Subprotocols: []string{shellProtocol, b.key},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.CloseNow() })
	return socket
}

func TestShell(t *testing.T) {
	a := newAPI(t)
	sizes, _ := a.addExec(t)
	socket := openShell(t, a)
	expect := func(kind websocket.MessageType, want string) {
		t.Helper()
		got, text, err := socket.Read(t.Context())
		if err != nil || got != kind || strings.TrimSpace(string(text)) != want {
			t.Fatalf("%v %q %v, want %q", got, text, err, want)
		}
	}
	socket.Write(t.Context(), websocket.MessageBinary, []byte("hello\n"))
	expect(websocket.MessageBinary, "you typed hello")
	socket.Write(t.Context(), websocket.MessageText, []byte(`{"cols":100,"rows":30}`))
	if size := <-sizes; size != "h=30&w=100" {
		t.Errorf("new size %s", size)
	}
	socket.Write(t.Context(), websocket.MessageBinary, []byte("exit\n"))
	expect(websocket.MessageText, `{"exit":3}`)
	if _, _, err := socket.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusNormalClosure {
		t.Error("the end:", err)
	}
}

func TestShellEndsWithTheBrowser(t *testing.T) {
	a := newAPI(t)
	_, rest := a.addExec(t)
	socket := openShell(t, a)
	socket.Write(t.Context(), websocket.MessageBinary, []byte("hello\n"))
	if _, _, err := socket.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	socket.CloseNow()
	if typed := <-rest; typed != strings.Repeat("\x03\x04", hangUps) {
		t.Errorf("the command gets %q", typed)
	}
}
