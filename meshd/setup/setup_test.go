package setup

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func ready() Machine {
	return Machine{LiveRestore: true, Running: units, EngineUnit: "dockerd -H fd://", SocketUnit: true, Meshd: "/usr/bin/meshd"}
}

func TestPlanListsWhatIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*Machine)
		options Options
		want    []string // the commands
	}{
		"ready":             {change: func(*Machine) {}},
		"no services":       {change: func(m *Machine) { m.Running = nil }, want: []string{"systemctl enable --now meshd.socket meshd.service meshd-shutdown.service"}},
		"one service":       {change: func(m *Machine) { m.Running = units[:2] }, want: []string{"systemctl enable --now meshd-shutdown.service"}},
		"no live-restore":   {change: func(m *Machine) { m.LiveRestore = false }, want: []string{"systemctl reload docker.service"}},
		"firewall":          {change: func(m *Machine) { m.Firewall = UFW }},
		"socket moved":      {change: func(m *Machine) { m.MovedSocket = true }, options: Options{DockerSocket: true}},
		"socket not wanted": {change: func(m *Machine) { m.MovedSocket = true }},
	} {
		t.Run(name, func(t *testing.T) {
			m := ready()
			c.change(&m)
			steps, err := Plan(m, c.options)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, s := range steps {
				for _, args := range s.Run {
					got = append(got, strings.Join(args, " "))
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// Moving the socket restarts the engine, which would stop all containers without live-restore.
func TestSocketMovesAfterLiveRestore(t *testing.T) {
	m := ready()
	m.LiveRestore = false
	steps, err := Plan(m, Options{DockerSocket: true})
	if err != nil || len(steps) != 2 || steps[0].Files[0].Path != engineOptions || steps[1].Files[0].Path != socketDropIn {
		t.Errorf("steps %+v, error %v", steps, err)
	}
	m.EngineUnit = "dockerd -H unix:///var/run/docker.sock"
	if steps, err := Plan(m, Options{DockerSocket: true}); err != nil || len(steps) != 1 || m.WhySocketStays() == "" {
		t.Errorf("with an engine that opens its socket itself: steps %+v, error %v", steps, err)
	}
	m = ready()
	m.SocketUnit = false
	if steps, err := Plan(m, Options{DockerSocket: true}); err != nil || len(steps) != 0 {
		t.Error("the engine's socket was moved although nothing can take its place")
	}
}

func TestLiveRestoreKeepsOtherOptions(t *testing.T) {
	for before, want := range map[string]string{
		"":                              "{\n  \"live-restore\": true\n}\n",
		" \n":                           "{\n  \"live-restore\": true\n}\n",
		"{}":                            "{\n  \"live-restore\": true\n}\n",
		`{"live-restore": false}`:       `{"live-restore": true}`,
		"{\r\n\t\"debug\": true\r\n}":   "{\n  \"live-restore\": true,\r\n\t\"debug\": true\r\n}",
		`{"b":1,"live-restore" :false}`: `{"b":1,"live-restore" :true}`,
	} {
		got, err := withLiveRestore([]byte(before))
		if err != nil || string(got) != want {
			t.Errorf("%q became %q (%v), want %q", before, got, err, want)
		}
	}
	for _, bad := range []string{"{", "[]", `{"live-restore": "yes"}`, "debug: true"} {
		if got, err := withLiveRestore([]byte(bad)); err == nil {
			t.Errorf("%q became %q, want an error", bad, got)
		}
	}
}

func FuzzLiveRestore(f *testing.F) {
	f.Add([]byte(`{"log-driver":"json-file","log-opts":{"live-restore":false}}`))
	f.Add([]byte(`{"live-restore":false,"labels":["{"]}`))
	f.Fuzz(func(t *testing.T, before []byte) {
		after, err := withLiveRestore(before)
		if err != nil {
			return
		}
		var was, is map[string]any
		_ = json.Unmarshal(before, &was)
		if err := json.Unmarshal(after, &is); err != nil {
			t.Fatalf("%q became %q: %v", before, after, err)
		}
		if is["live-restore"] != true {
			t.Fatalf("%q became %q", before, after)
		}
		delete(was, "live-restore")
		delete(is, "live-restore")
		if len(was)+len(is) > 0 && !reflect.DeepEqual(was, is) {
			t.Fatalf("%q became %q", before, after)
		}
	})
}

// The administrator's denials win over meshd's rules, so setup refuses those that no node gets past.
func TestUFWDenials(t *testing.T) {
	const status = `Status: active

To                         Action      From
--                         ------      ----
22/tcp                     LIMIT       Anywhere
2377/tcp                   DENY        192.0.2.7
7946                       ALLOW       10.0.0.0/8
4789/udp                   DENY        Anywhere
51820/udp on eth0          DENY IN     Anywhere
51821/udp                  ALLOW       10.0.0.0/8
51821/udp                  REJECT      Anywhere
51820/udp (v6) on eth0     DENY IN     Anywhere (v6)
`
	m := ready()
	m.Firewall, m.ClosedPorts = UFW, ufwClosedPorts(status)
	if want := []string{"22/tcp", "4789/udp"}; !slices.Equal(m.ClosedPorts, want) {
		t.Errorf("closed: %v, want %v", m.ClosedPorts, want)
	}
	if steps, err := Plan(m, Options{}); err == nil || !strings.Contains(err.Error(), "against 4789/udp,") {
		t.Errorf("steps %v, error %v", steps, err)
	}
}

func TestPlanSaysForWhomPortsOpen(t *testing.T) {
	m := ready()
	m.Firewall, m.Running = Firewalld, nil
	steps, err := Plan(m, Options{})
	if err != nil || len(steps) != 1 || !strings.Contains(strings.Join(steps[0].Notes, ""), "in firewalld, only for the addresses of the other nodes") {
		t.Errorf("steps %+v, error %v", steps, err)
	}
}

func TestPortsOfAnEarlierSetupAreClosed(t *testing.T) {
	for firewall, undo := range map[Firewall][][]string{
		UFW:       {{"ufw", "delete", "allow", "4789/udp"}},
		Firewalld: {{"firewall-cmd", "-q", "--remove-port=4789/udp"}, {"firewall-cmd", "-q", "--permanent", "--remove-port=4789/udp"}},
	} {
		s, ran, _ := rig(t)
		m := ready()
		m.Firewall, m.Member, m.Applied = firewall, true, []Step{{Title: "ports", Undo: undo}, {Title: "units", Undo: [][]string{{"systemctl"}}}}
		if err := s.write(m.Applied); err != nil {
			t.Fatal(err)
		}
		if steps, err := Plan(m, Options{}); err != nil || len(steps) > 0 {
			t.Errorf("%s: a node whose daemon opens no ports would be cut off: %v, %v", firewall, steps, err)
		}
		m.OpensPorts = true
		steps, err := Plan(m, Options{})
		if err != nil || len(steps) != 1 || !strings.HasPrefix(steps[0].Title, "close 4789/udp in "+string(firewall)) {
			t.Fatalf("%s: steps %v, error %v", firewall, steps, err)
		}
		if err := s.Apply(t.Context(), steps); err != nil || len(*ran) != len(undo) {
			t.Errorf("%s: ran %q, error %v", firewall, *ran, err)
		}
		if left, err := s.read(); err != nil || len(left) != 1 || left[0].Title != "units" {
			t.Errorf("%s: the record has %v, error %v", firewall, left, err)
		}
	}
}

// rig returns a Setup that records its commands in ran. Commands listed in fail return an error.
func rig(t *testing.T) (s Setup, ran *[]string, fail map[string]bool) {
	ran, fail = new([]string), map[string]bool{}
	return Setup{
		Record: filepath.Join(t.TempDir(), "state", "setup.json"), Show: func(string) {},
		Run: func(_ context.Context, args ...string) error {
			line := strings.Join(args, " ")
			*ran = append(*ran, line)
			if fail[line] {
				return errors.New("failed")
			}
			return nil
		},
	}, ran, fail
}

func contents(t *testing.T, dir string) map[string]string {
	out := map[string]string{}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		out[e.Name()] = string(text)
	}
	return out
}

func TestUndoRestoresEverything(t *testing.T) {
	s, ran, fail := rig(t)
	dir := t.TempDir()
	old, fresh, linked := filepath.Join(dir, "old"), filepath.Join(dir, "fresh"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.WriteFile(old, []byte("before"), 0o640), os.Symlink(old, linked)); err != nil {
		t.Fatal(err)
	}
	steps := []Step{
		{Title: "one", Files: []File{{Path: linked, Content: "after"}, {Path: fresh, Content: "new"}}, Run: [][]string{{"do", "1"}}, Undo: [][]string{{"undo", "1"}}},
		{Title: "two", Run: [][]string{{"do", "2"}}, Undo: [][]string{{"undo", "2"}}},
		{Title: "socket", DockerSocket: true, Undo: [][]string{{"undo", "socket"}}},
	}
	if err := s.Apply(t.Context(), steps); err != nil {
		t.Fatal(err)
	}
	if got := contents(t, dir); !reflect.DeepEqual(got, map[string]string{"old": "after", "fresh": "new"}) {
		t.Errorf("files after the steps: %v", got)
	}
	if err := s.Undo(t.Context(), OnlyDockerSocket); err != nil {
		t.Error(err)
	}
	fail["undo 2"] = true
	if err := s.Undo(t.Context(), All); err == nil {
		t.Error("no error from a step that could not be undone")
	}
	clear(fail)
	if err := s.Undo(t.Context(), All); err != nil { // only the step that failed
		t.Error(err)
	}
	if got := contents(t, dir); !reflect.DeepEqual(got, map[string]string{"old": "before"}) {
		t.Errorf("files after undo: %v", got)
	}
	if info, err := os.Stat(old); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("mode of the old file: %v, %v", info.Mode(), err)
	}
	if want := []string{"do 1", "do 2", "undo socket", "undo 2", "undo 1", "undo 2"}; !slices.Equal(*ran, want) {
		t.Errorf("ran %q, want %q", *ran, want)
	}
	if err := s.Undo(t.Context(), All); !errors.Is(err, ErrNothing) {
		t.Errorf("a second undo: %v", err)
	}
}

func TestFailedStepIsUndone(t *testing.T) {
	s, _, fail := rig(t)
	dir := t.TempDir()
	fail["do 2"] = true
	err := s.Apply(t.Context(), []Step{
		{Title: "one", Files: []File{{Path: filepath.Join(dir, "one"), Content: "1"}}},
		{Title: "two", Files: []File{{Path: filepath.Join(dir, "two"), Content: "2"}}, Run: [][]string{{"do", "2"}}},
	})
	if err == nil || !strings.Contains(err.Error(), "two") {
		t.Errorf("error %v", err)
	}
	if got := contents(t, dir); !reflect.DeepEqual(got, map[string]string{"one": "1"}) {
		t.Errorf("files: %v", got)
	}
}

// TestFailedUndo checks that the engine is started even if an earlier undo command fails, and that the user can retry.
func TestFailedUndo(t *testing.T) {
	s, ran, fail := rig(t)
	path := filepath.Join(t.TempDir(), "f")
	fail["do"], fail["stop"] = true, true
	steps := []Step{
		{Undo: [][]string{{"turn", "live-restore", "off"}}},
		{DockerSocket: true, Files: []File{{Path: path, Content: "1"}}, Run: [][]string{{"do"}}, Undo: [][]string{{"stop"}, {"start", "engine"}}},
	}
	if err := s.Apply(t.Context(), steps); err == nil {
		t.Error("no error")
	}
	if err := s.Undo(t.Context(), All); err == nil {
		t.Error("no error from the next attempt")
	}
	clear(fail)
	if err := s.Undo(t.Context(), All); err != nil {
		t.Errorf("the last attempt: %v", err)
	}
	want := []string{"do", "stop", "start engine", "stop", "start engine", "stop", "start engine", "turn live-restore off"}
	if !slices.Equal(*ran, want) {
		t.Errorf("ran %q, want %q", *ran, want)
	}
}

// TestEngineMustHaveLiveRestore checks that no later step restarts an engine that has ignored the option.
func TestEngineMustHaveLiveRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ran, _ := rig(t)
		asked := 0
		s.HasLiveRestore = func(context.Context) (bool, error) { asked++; return asked == 3, nil }
		steps := []Step{{Title: "option", LiveRestore: true}, {Title: "socket", Run: [][]string{{"restart"}}}}
		if err := s.Apply(t.Context(), steps); err != nil || len(*ran) != 1 {
			t.Errorf("an engine that takes a moment: %v, ran %q", err, *ran)
		}
		s.HasLiveRestore = func(context.Context) (bool, error) { return false, nil }
		if err := s.Apply(t.Context(), steps); err == nil || len(*ran) != 1 {
			t.Errorf("an engine that ignores it: %v, ran %q", err, *ran)
		}
	})
}

func TestUndoKeepsWhatOthersChanged(t *testing.T) {
	s, _, _ := rig(t)
	path := filepath.Join(t.TempDir(), "f")
	if err := s.Apply(t.Context(), []Step{{Title: "one", Files: []File{{Path: path, Content: "ours"}}}}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("ours and theirs"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := s.Undo(t.Context(), All); err == nil || !strings.Contains(err.Error(), "by hand") {
		t.Errorf("error %v", err)
	}
	if got, _ := os.ReadFile(path); string(got) != "ours and theirs" {
		t.Errorf("the file has %q", got)
	}
}

func TestPlanLetsMeshdChangeFirewalld(t *testing.T) {
	for before, want := range map[string]string{
		"DefaultZone=public": "DefaultZone=public\nNftablesTableOwner=no\n",
		"# NftablesTableOwner=yes\nNftablesTableOwner=yes\nLogDenied=off\n": "# NftablesTableOwner=yes\nLogDenied=off\nNftablesTableOwner=no\n",
	} {
		steps, err := Plan(Machine{LiveRestore: true, Running: units, OwnedFirewall: true, FirewalldOptions: []byte(before)}, Options{})
		if err != nil || len(steps) != 1 || steps[0].Files[0].Content != want || len(steps[0].Undo) == 0 {
			t.Errorf("with %q: got %+v, %v; want one step that writes %q, and can be undone", before, steps, err, want)
		}
	}
}
