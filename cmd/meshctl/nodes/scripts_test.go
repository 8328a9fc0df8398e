package nodes

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

func TestJoinScript(t *testing.T) {
	join := []string{"--join", "[fd00::1]:2377", `a'b "$(c)"`}
	const setup = "setup --yes --token - --join [fd00::1]:2377 a'b \"$(c)\" <SWMTKN-1-x>\n" // other users can see arguments, not the input
	for ext, install := range map[string]string{"": "", ".deb": "new dpkg content\n", ".rpm": "new rpm content\n"} {
		m := newMachines(t, "there) node=new ;;")
		t.Setenv("TMPDIR", m.dir)
		if _, err := (login{host: "there"}).run(t.Context(), joinScript(ext, join), strings.NewReader("SWMTKN-1-x\ncontent"), io.Discard, io.Discard); err != nil {
			t.Fatal(err)
		}
		m.want("log", install+setup)
		if left, _ := filepath.Glob(filepath.Join(m.dir, "tmp.*")); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
}

// unlocker releases a lock when a script says that it waits.
type unlocker struct{ lock *os.File }

func (u unlocker) Write(p []byte) (int, error) {
	if bytes.HasPrefix(p, []byte("waiting")) {
		u.lock.Close()
	}
	return len(p), nil
}

// TestInstallWithDpkg runs the real dpkg on a directory of its own.
func TestInstallWithDpkg(t *testing.T) {
	need.Programs(t, "dpkg", "dpkg-deb")
	dpkg, _ := exec.LookPath("dpkg")
	m := newMachines(t, "")
	m.stub("dpkg", "exec "+dpkg+` --root="$STUBS/root" --log=/dev/null --force-not-root --force-unsafe-io "$@"`)
	m.write("root/var/lib/dpkg/status", "")
	m.write("package/DEBIAN/conffiles", "/flags\n")
	install := func(version, fields string, out io.Writer) {
		t.Helper()
		m.write("package/DEBIAN/control", "Package: sample\nArchitecture: all\nMaintainer: x\nDescription: x\nVersion: "+version+"\n"+fields)
		m.write("package/flags", version)
		path := filepath.Join(m.dir, "sample.deb")
		if out, err := exec.Command("dpkg-deb", "--nocheck", "-Znone", "-b", filepath.Join(m.dir, "package"), path).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		file, _ := os.ReadFile(path)
		if _, err := (login{}).run(t.Context(), installScripts[".deb"], bytes.NewReader(file), out, io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	install("1", "", io.Discard)

	m.write("root/flags", "changed")
	lock, err := os.Create(filepath.Join(m.dir, "root/var/lib/dpkg/lock-frontend"))
	if err == nil {
		err = unix.FcntlFlock(lock.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	if err != nil {
		t.Fatal(err)
	}
	install("2", "", unlocker{lock})
	if lock.Close() == nil {
		t.Error("the script did not wait for the lock")
	}
	m.want("root/flags", "changed")
	m.want("root/flags.dpkg-dist", "2")

	m.stub("apt-get", `echo "$1" >>"$STUBS/log"`)
	install("3", "Depends: missing\n", io.Discard)
	m.want("log", "update\ninstall\n")
}

func TestOnlyOurPackageNeedsNoSignature(t *testing.T) {
	m := newMachines(t, "")
	m.stub("rpm", `case $* in *--nosignature*) echo "Failed dependencies" ;; *) echo "does not verify: no signature" ;; esac; exit 1`)
	m.stub("dnf", `echo "$*" | sed 's, /.*/, ,' >>"$STUBS/log"`)
	if _, err := (login{}).run(t.Context(), installScripts[".rpm"], strings.NewReader("content"), io.Discard, io.Discard); err != nil {
		t.Fatal(err)
	}
	m.want("log", "install -y --setopt=localpkg_gpgcheck=0 meshd.rpm\n")
}
