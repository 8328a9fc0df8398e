package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// TestRestore backs up a swarm under load, and then loses its only manager. Another machine at another address takes over from the
// object store. The worker reconnects by itself with its tasks, the lost node's tasks are restarted, and services answer with their secrets.
func TestRestore(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2ebackup"), "--nodes", "3", "--managers", "1")
	c.loadSample()
	c.mustDocker("node3", "swarm", "leave")
	dir := t.TempDir()
	secret, file, key := filepath.Join(dir, "secret"), filepath.Join(dir, "swarm.backup"), filepath.Join(dir, "key")
	for name, text := range map[string]string{secret: "opensesame", key: "correct horse"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.mustDocker("node1", "secret", "create", "password", secret)
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "back")
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "web", "--replicas", "0", "--network", "back",
		"--secret", "password", "--publish", "8080:8080", image)
	// After a rollback, tasks start only if the backup has the earlier version of the secret.
	c.mesh("node1", "secret", "update", "-d", "password", key)
	c.mustDocker("node1", "service", "rollback", "-d", "web")
	c.mustDocker("node1", "service", "scale", "-d", "web=4")
	c.running("node1", "web", 4)

	device := c.laptop(1) // its entry will be lost
	floating := c.spareAddress()
	c.typed("meshctl address create --constraint node.role==manager " + floating)
	device.join("meshctl device add ann --network back --endpoint " + floating)

	changing := make(chan struct{})
	go func() {
		defer close(changing)
		for i := range 10 {
			c.docker("node1", "service", "update", "-d", "--label-add", fmt.Sprintf("round=%d", i), "web")
		}
	}()
	c.mesh("node1", "swarm", "backup", "--passphrase-file", key, file)
	<-changing
	c.scheduleBackups("node1")
	kept := map[string]string{}
	for _, tk := range c.tasks("node1", "web") {
		if tk.Node == "node2" {
			kept[tk.ID] = tk.Name
		}
	}
	c.refused(c.meshctl("node3", "swarm", "restore", "--passphrase-file", key, file), "still works")
	c.must("meshctl", "lab", "kill", "--name", c.name, "node1")

	cut := filepath.Join(dir, "cut")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cut, data[:len(data)-10], 0o600); err != nil {
		t.Fatal(err)
	}
	c.refused(c.meshctl("node3", "swarm", "restore", "--passphrase-file", key, cut), "damaged or incomplete")
	if out := c.mustDocker("node3", "info", "--format", "{{.Swarm.LocalNodeState}}"); out != "inactive" {
		t.Errorf("after a refused restore the node is %s", out)
	}

	began := time.Now()
	r := c.outside("meshctl", "-H", "unix://"+c.socket("node3"), "swarm", "restore", "--identity", backupKey, "s3://bucket/swarm/")
	if r.code != 0 || !strings.Contains(r.out, `devices are back: ["ann"]`) {
		t.Fatalf("restore: %v", r)
	}
	c.eventually("the lost manager is down", func() error {
		out := c.mustDocker("node3", "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
		if !strings.Contains(out, "node1 Down") || !strings.Contains(out, "node2 Ready") || !strings.Contains(out, "node3 Ready Leader") {
			return fmt.Errorf("node ls:\n%s", out)
		}
		return nil
	})
	c.eventually("the worker knows the new manager", func() error { // its state Ready may be that of the backup
		if out := c.mustDocker("node2", "info", "--format", "{{.Swarm.RemoteManagers}}"); !strings.Contains(out, c.address("node3")) {
			return fmt.Errorf("its managers are %s", out)
		}
		return nil
	})
	c.running("node3", "web", 4)
	t.Logf("all tasks run %.1f s after the restore began", time.Since(began).Seconds())
	for _, tk := range c.tasks("node3", "web") {
		delete(kept, tk.ID)
		c.reaches(tk.Node, tk.Name+"."+tk.ID, "web") // new tasks may not listen yet
	}
	if len(kept) > 0 {
		t.Errorf("tasks of the worker were replaced: %v", kept)
	}
	for _, n := range []string{"node2", "node3"} {
		c.eventually("the published port answers on "+n, func() error {
			if r := c.outside("sample", "get", "-timeout", "2s", "-field", "hostname", "http://"+c.address(n)+":8080/"); r.code != 0 {
				return fmt.Errorf("get: %v", r)
			}
			return nil
		})
	}

	device.gets(device.setting("Address"), call+"-field client web.back.mesh.internal:8080")

	c.mustDocker("node3", "node", "rm", "--force", "node1")
	c.mustDocker("node3", "service", "update", "-d", "--replicas", "5", "web")
	c.running("node3", "web", 5)
}

// backupKey is the private key of regular backups.
const backupKey = "../../../meshd/features/backups/cluster/testdata/ssh"

// scheduleBackups schedules backups to s3://bucket/swarm. It checks that targets that do not work leave no schedule.
func (c *cluster) scheduleBackups(node string) {
	c.t.Helper()
	c.startObjectStore()
	schedule := func(to string) result {
		return c.meshctl(node, "swarm", "backup", "--every", "6h", "--keep", "28", "--recipient", backupKey+".pub", to)
	}
	c.refused(schedule("s3://typo/swarm"), "NoSuchBucket")
	c.refused(schedule(filepath.Join(c.t.TempDir(), "not mounted")), "no such file")
	made := schedule("s3://bucket/swarm")
	if all := c.meshctl(node, "swarm", "backups", "ls", "--format", "{{.ID}}{{.Error}}"); made.code != 0 || all.out != made.out {
		c.t.Fatalf("want one schedule without an error, got %v\nafter %v", all, made)
	}
}

// startObjectStore starts an S3 server outside the cluster, and adds its address and keys to the environment of all commands.
func (c *cluster) startObjectStore() {
	c.t.Helper()
	const program = "../../../build/s3/versitygw"
	if !isFile(program) {
		c.t.Fatal("build/s3 is missing; run make tools")
	}
	addr, data := net.JoinHostPort(c.addressesOf(lab.Client)[0], "7070"), c.t.TempDir()
	if err := os.Mkdir(filepath.Join(data, "bucket"), 0o700); err != nil {
		c.t.Fatal(err)
	}
	server := exec.Command("ip", "netns", "exec", c.name+"-client", program,
		"--access", "lab", "--secret", "secret", "--region", "eu-test-1", "--port", addr, "posix", "--sidecar", c.t.TempDir(), data)
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // the signal comes when this thread ends, and commands on nodes end the threads that they get
	if err := server.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	c.env = append(c.env, "AWS_ENDPOINT_URL_S3=http://"+addr, "AWS_REGION=", "AWS_DEFAULT_REGION=eu-test-1",
		"AWS_ACCESS_KEY_ID=lab", "AWS_SECRET_ACCESS_KEY=secret", "AWS_SESSION_TOKEN=")
	c.eventually("the object store answers", func() error {
		if r := c.outside("curl", "-s", "http://"+addr); r.code != 0 {
			return fmt.Errorf("curl: %v", r)
		}
		return nil
	})
}

// mesh runs a command of meshctl on a node. It must succeed.
func (c *cluster) mesh(node string, args ...string) {
	c.t.Helper()
	if r := c.meshctl(node, args...); r.code != 0 {
		c.t.Fatalf("meshctl %v on %s: %v", args, node, r)
	}
}
