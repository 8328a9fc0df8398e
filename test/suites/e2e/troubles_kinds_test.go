package e2e

import (
	"fmt"
	"syscall"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
)

// Parts of commands. Their shell has the variables DISK (of node4's engine), FILES (a directory of all nodes) and SERVER (the inbox).
const (
	createApp = "docker service create -d --no-resolve-image --name app "
	updateApp = "docker service update -d --no-resolve-image app "
	onWorker  = "--constraint node.hostname==node4 "
	shopRoute = "-l mesh.http.host=shop.example.com -l mesh.http.tls=off "
)

func typing(lines ...string) func(*drill) { return func(d *drill) { d.typed(lines...) } }

// runningApp returns a step that creates a healthy service with one task.
func runningApp(flags string) func(*drill) {
	return func(d *drill) {
		d.typed(createApp + flags + " " + image)
		d.running("node1", "app", 1)
	}
}

func taskTroubles() []incident {
	serve, free := typing(updateApp+"--args 'sample serve'"), func() {}
	return []incident{{
		name: "crash every 20s", reason: "crash_loop", says: "app crashes again and again.*code 3", afterMessage: syscall.SIGKILL,
		cause: typing(createApp + "--replicas 2 " + image + " sample exit 3 20s"), cure: serve,
	}, {
		name: "killed for memory", reason: "out_of_memory", says: "app .*limit of 16MiB", beforeMessage: syscall.SIGKILL,
		cause: typing(createApp + "--limit-memory 16M " + image + " sample hog"), cure: typing(updateApp + "--limit-memory 256M"),
	}, {
		name: "unhealthy", reason: "unhealthy", says: "app .*health check fails",
		cause: typing(createApp + "--health-cmd false --health-interval 1s --health-retries 1 " + image), cure: typing(updateApp + "--no-healthcheck"),
	}, {
		name: "no restart", reason: "task_failed", says: "app has 0 of 1 tasks.*no further attempt",
		setup: runningApp("--restart-condition none --constraint node.hostname==node1"),
		cause: typing("docker kill $(docker ps -q -f name=app)"), cure: typing(updateApp + "--force"),
	}, {
		name: "missing image", reason: "start_failed", says: "app .*typo:1",
		cause: typing(createApp + "$SERVER/typo:1"), cure: typing(updateApp + "--image " + image),
	}, {
		name: "missing program", reason: "start_failed", says: `app .*no program "smaple"`,
		cause: typing(createApp + image + " smaple"), cure: serve,
	}, {
		name: "missing folder", reason: "start_failed", says: "app .*does not exist.*uploads",
		cause: typing(createApp + "--mount type=bind,src=$FILES/uploads,dst=/data " + image), cure: typing("mkdir $FILES/uploads"),
	}, {
		name: "taken port", reason: "start_failed", says: "app .*8099.*node4",
		setup: func(d *drill) { free = d.occupy("node4", 8099) },
		cause: typing(createApp + onWorker + "-p mode=host,published=8099,target=8080 " + image), cure: func(*drill) { free() },
	}, {
		name: "constraint", reason: "unschedulable", says: "app has 0 of 1 tasks.*ssd",
		cause: typing(createApp + "--constraint node.labels.disk==ssd " + image), cure: typing("docker node update --label-add disk=ssd node4"),
	}, {
		name: "missing replica", reason: "unschedulable", says: "app has 1 of 2 tasks",
		setup: runningApp(onWorker + "--replicas-max-per-node 1"),
		cause: typing(updateApp + "--replicas 2"), cure: typing(updateApp + "--replicas 1"),
	}}
}

func deployTroubles() []incident {
	return []incident{{
		name: "failed job", reason: "task_failed", says: "app has not finished.*code 1",
		cause: typing(createApp + "--mode replicated-job --restart-condition none " + image + " false"), cure: typing(updateApp + "--args true"),
	}, {
		name: "failed migration", reason: "update_stopped", says: "app.*pre-start step", setup: runningApp(""),
		cause: typing(updateApp + "--env-add NEW=1 --label-add mesh.pre-start=false"), cure: typing(updateApp + "--env-add NEW=2 --label-add mesh.pre-start=true"),
	}, {
		name: "rolled back", reason: "rolled_back", says: "app was rolled back", setup: runningApp("--update-failure-action rollback"),
		cause: typing(updateApp + "--args false"), cure: typing(updateApp + "--args sleep"),
	}, {
		name: "missing dependency", reason: "deploy_waits", says: "app.*queue",
		cause: typing(createApp + "-l mesh.after=queue " + image), cure: func(d *drill) { d.create("queue", image) },
	}, {
		name: "mistyped label", reason: "label_ignored", says: "app.*mesh.bakup",
		cause: runningApp("-l mesh.bakup=@daily"), cure: typing(updateApp + "--label-rm mesh.bakup"),
	}}
}

func webTroubles() []incident {
	shop := func(d *drill) {
		runningApp(shopRoute)(d)
		for _, node := range []string{d.leader("node1"), "node4"} {
			served := d.visit(node, "shop.example.com")
			d.until(node+" serves the shop", func() bool { return served.Load() > 0 })
		}
	}
	post := func(path string) func(*drill) {
		return func(d *drill) {
			d.typed("ip netns exec $MESHD_LAB-client curl -fsS -X POST -H 'Host: shop.example.com' " + d.address("node4") + path)
		}
	}
	return []incident{{
		name: "status 500", reason: "route_fails", says: "requests to service app fail.*shop.example.com", afterMessage: syscall.SIGTERM,
		setup: shop, cause: post("/sick"), cure: post("/well"),
	}, {
		name: "crash behind the proxy", reason: "crash_loop", says: "app crashes again and again", aftermath: takeoverTime,
		setup: shop, cause: typing(updateApp + "--update-failure-action continue --args false"), cure: typing(updateApp + "--args 'sample serve'"),
	}, {
		name: "certificate", reason: "certificate_expires", says: "certificate for old.example.com .*expires",
		setup: func(d *drill) {
			for name, left := range map[string]time.Duration{"old": 15 * time.Minute, "new": 90 * 24 * time.Hour} {
				cert, _ := certificatestest.CertificateUntil(d.t, time.Now().Add(left), "old.example.com")
				d.mustDocker("node1", "secret", "create", name, temporary(d.t, string(cert)))
			}
		},
		cause: runningApp("-l mesh.http.host=old.example.com -l mesh.http.certificate=old"), cure: typing(updateApp + "--label-add mesh.http.certificate=new"),
	}}
}

func storageTroubles() []incident {
	leave := func(percent int) func(*drill) {
		return typing(fmt.Sprintf(`fallocate -l $(($(stat -f -c '(%%a - %%b * %d / 100) * %%S' $DISK))) $DISK/junk`, percent))
	}
	clean := typing("rm -r $DISK/junk")
	return []incident{{
		name: "failed backup", reason: "backup_failed", says: "backup.*saved", beforeMessage: syscall.SIGTERM,
		setup: typing("mkdir $FILES/backups", "meshctl volume target set $FILES/backups", "meshctl volume target password",
			"mv $FILES/backups $FILES/away"),
		cause: typing(createApp + onWorker + "-l mesh.backup=@daily --mount src=saved,dst=/data " + image + " sample lock /data/lock"),
		cure:  typing("mv -T $FILES/away $FILES/backups", "meshctl volume backup saved"),
	}, {
		name: "disk soon full", reason: "disk_low", says: "node4 is almost full", cause: leave(8), cure: clean,
	}, {
		name: "disk full", reason: "disk_full", says: "node4 gets no new tasks", cause: leave(2), cure: clean,
	}}
}

func clusterTroubles() []incident {
	revive := func(d *drill) { d.revive("node1", "node2", "node3", "node4") }
	engine := func(sig syscall.Signal) func(*drill) {
		return func(d *drill) {
			if err := d.lab().Signal(d.t.Context(), "node4", lab.Engine, sig); err != nil {
				d.t.Fatal(err)
			}
		}
	}
	return []incident{{
		name: "dead worker", reason: "node_down", says: "^node4 is down; 2 tasks have moved; shop_db waits for its volume$",
		setup: shopOnWorker, cause: typing("meshctl lab kill node4"), afterMessage: syscall.SIGKILL,
		cure: func(d *drill) {
			revive(d)
			d.running("node1", "shop_db", 1)
		},
	}, {
		name: "dead leader", reason: "node_down", says: "^node[23] is down", cure: revive,
		setup: func(d *drill) {
			if d.leader("node1") == "node1" { // the drill reads the list there
				d.revive(d.endLeader(func(node string) { d.signal(node, lab.Meshd, syscall.SIGTERM) }))
			}
		},
		cause: func(d *drill) { d.endLeader(func(node string) { d.typed("meshctl lab kill " + node) }) },
	}, {
		name: "hanging engine", reason: "engine_silent", says: "Engine of node node4 does not respond", cause: engine(syscall.SIGSTOP), cure: engine(syscall.SIGCONT),
	}, {
		name: "failing channel", reason: "channel_failing", says: "channel other fail.*502",
		setup: func(d *drill) {
			d.typed("meshctl notify add other http://$SERVER/other --stack blog --deploys")
			d.t.Cleanup(func() { d.typed("meshctl notify rm other") })
			d.inbox.broken.Store(true)
		},
		cause: typing("echo 'services: {web: {image: " + image + "}}' | meshctl stack deploy -d --resolve-image never -c - blog"),
		cure:  func(d *drill) { d.inbox.broken.Store(false) },
	}, {
		name: "lost quorum", reason: "no_leader", says: "node1 has no quorum.*node2, node3", aftermath: 2 * takeoverTime,
		cause: typing("meshctl lab kill node2", "meshctl lab kill node3"), cure: revive,
	}}
}

// shopOnWorker starts two web servers and a database on node4. Only its volume ties the database to that node.
func shopOnWorker(d *drill) {
	const managers = "for n in 1 2 3; do docker node update node$n --availability %s; done"
	d.typed(fmt.Sprintf(managers, "pause"))
	defer d.typed(fmt.Sprintf(managers, "active"))
	d.create("shop_web", "--replicas", "2", image)
	d.createWriter("shop_db", "source=orders")
	d.running("node1", "shop_web", 2)
	d.running("node1", "shop_db", 1)
}
