package nodes

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/orchestrator/label"
)

func TestUpgradeFromLaptop(t *testing.T) {
	m := newMachines(t, `"-p 2222 admin@gate") node=aid ;;
ops@public) node=bid ;;
admin@c) node=stranger ;;
c) refuse "Could not resolve hostname c" ;;
"-J admin@gate:2222 admin@192.0.2.3") node=cid ;;
"-J admin@gate:2222 admin@192.0.2.4") node=did ;;`)
	cli := newCLI(t, "ssh://admin@gate:2222/run/meshd/meshd.sock", nodeAt("a", "192.0.2.1"), nodeAt("b", "192.0.2.2"), nodeAt("c", "192.0.2.3"), nodeAt("d", "192.0.2.4"))
	cli.api.nodes[1].Spec.Labels = map[string]string{label.SSH: "ops@public"}
	cli.api.failOnce = errors.New("ssh has exited")
	if err := Upgrade(t.Context(), cli, nil, UpgradeOptions{Package: m.write("new.deb", "2")}); err != nil {
		t.Fatal(err)
	}
	m.want("log", "aid dpkg 2\nbid dpkg 2\ncid dpkg 2\ndid dpkg 2\n")
	m.want("refused", "c\n")
}

func TestUpgradeOnManager(t *testing.T) {
	for name, logins := range map[string]string{
		"configured user": `192.0.2.2) node=workerid ;;`,
		"alias":           `worker) node=workerid ;;`,
		"root":            `root@192.0.2.2) node=workerid ;;`,
		"password":        `root@192.0.2.2) node=workerid; [ -z "$batch" ] || refuse "Permission denied (password)." ;;`,
		"new host key":    `*192.0.2.2) node=workerid; [ -z "$batch" ] || refuse "Host key verification failed." ;;`,
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachines(t, logins)
			cli := newCLI(t, connect.DefaultHost, nodeAt("local", "192.0.2.1"), nodeAt("worker", "192.0.2.2"))
			if err := Upgrade(t.Context(), cli, nil, UpgradeOptions{Package: m.write("new.rpm", "2")}); err != nil {
				t.Fatal(err)
			}
			m.want("log", "localid rpm 2\nworkerid rpm 2\n")
		})
	}
}

func TestUpgradeSaysWhyItFails(t *testing.T) {
	m := newMachines(t, `root@192.0.2.2) node=workerid ;;`)
	cli, file := newCLI(t, connect.DefaultHost, nodeAt("local", "192.0.2.1"), nodeAt("worker", "192.0.2.2")), m.write("new.deb", "2")
	wantError(t, Upgrade(t.Context(), cli, nil, UpgradeOptions{Package: file, User: "ops"}), "nothing was changed", "ssh ops@192.0.2.2: Permission denied", "ssh ops@worker: ")
	m.want("log", "")
	if len(cli.api.spec.Labels) > 0 {
		t.Errorf("the swarm has the labels %v, want no change", cli.api.spec.Labels)
	}
	m.stub("dpkg", "echo No space left on device; exit 2")
	wantError(t, Upgrade(t.Context(), cli, nil, UpgradeOptions{Package: file}), "node local", "No space left on device")
}

func TestUpgradeNeedsTheNewDaemon(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // one attempt
	wantError(t, awaitReady(ctx, &fakeSwarm{}, nodeAt("a", ""), "3.0"), "3.0 is installed, but 2.0 still runs")
}

func TestUpgradeShowsThePackagesWarning(t *testing.T) {
	m := newMachines(t, "")
	m.stub("dpkg", `echo Unpacking; sed -n '/<<-END/,/END/p' ../../packaging/deb/postinst | tr -d '\t'`)
	var out strings.Builder
	_, err := login{}.run(t.Context(), installScripts[".deb"], nil, &out, &out)
	if got := out.String(); err != nil || !strings.HasPrefix(got, "meshd: files that were installed by hand") || !strings.HasSuffix(got, "restart meshd\n") {
		t.Errorf("got %q and %v, want only the warning", got, err)
	}
}

func FuzzCandidates(f *testing.F) {
	for _, seed := range []string{"", "a@b", "ssh://a@[::1]:22", "-v", "a b", "$a@b", "ssh://%24a@b", "a@-b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n := nodeAt(text, text)
		n.Spec.Labels = map[string]string{label.SSH: text}
		for _, l := range (&finder{accounts: []*account{nil}}).candidates(n, false) {
			if l.host == "" || l.host[0] == '-' || strings.ContainsAny(l.user+l.host+l.port, " \n$`'\"\\;|&<>(%") {
				t.Errorf("%q became %#v", text, l)
			}
		}
	})
}
