package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// promise is what the tasks of a service must find when they start.
type promise int

const (
	allRecords  promise = iota // those of all earlier tasks
	slotRecords                // those of their slot, unless one of several replicas has failed over
	noRecords                  // none, but the service must fail over and spread
)

// storage is a way in which a service keeps files.
type storage struct {
	name, image string
	// mount has the options of "docker service create --mount". SERVICE stands for its name, SHARE for a directory that all nodes see,
	// and OWN for one with other files on each node.
	mount string
	file  string
	// when is the argument of "sample record", or "" for any.
	when string
	promise
	// replicas is what it may begin with. A service with zero is global.
	replicas []int
	scales   bool
}

const (
	// The kernel ignores the type of a bind mount, so this needs no NFS server.
	onShare = "type=volume,source=SERVICE_nas,target=/srv,volume-opt=type=nfs,volume-opt=o=bind,volume-opt=device=SHARE"
	// withVolume declares VOLUME /data, and withFiles a VOLUME that has its own files.
	withVolume, withFiles = "sample-volume", "sample-files"
)

var storages = []storage{
	{"image", withVolume, "", "/data/rows", "", slotRecords, []int{1, 1, 2}, true},
	{"anonymous", image, "type=volume,target=/srv", "/srv/rows", "", slotRecords, []int{1, 1, 2}, true},
	{"named", image, "type=volume,source=SERVICE_data,target=/srv", "/srv/rows", "", allRecords, []int{1, 2}, true},
	{"bind", image, "type=bind,source=OWN/SERVICE,target=/srv", "/srv/rows", "", allRecords, []int{1}, true},
	{"file", image, "type=bind,source=OWN/SERVICE/rows,target=/app.db", "/app.db", "", allRecords, []int{1}, false},
	{"sqlite", image, onShare, "/srv/rows", "locked", allRecords, []int{1}, false},
	{"wordpress", image, onShare, "/srv/rows", "start", noRecords, []int{1, 2}, true},
	{"logs", image, "type=bind,source=OWN/SERVICE,target=/var/log/nginx", "/var/log/nginx/access.log", "start", noRecords, []int{1, 2}, true},
	{"config", image, "type=bind,source=OWN/SERVICE/rows,target=/etc/nginx.conf", "/etc/nginx.conf", "never", noRecords, []int{1, 2}, true},
	{"cache", image, "type=volume,source=SERVICE_cache,target=/var/cache/app", "/var/cache/app/rows", "start", noRecords, []int{2}, false},
	{"assets", withFiles, "", "/bin/rows", "never", noRecords, []int{1, 2}, true},
	{"exporter", withVolume, "type=bind,source=/proc,target=/host/proc", "/data/rows", "start", slotRecords, []int{0}, false},
}

// subject is a generated service.
type subject struct {
	storage
	client, short string
	seed, count   int
}

func (s *subject) fullName() string { return s.client + "_" + s.short }

// dataClients deploy the subjects. Each is the name of its stack.
var dataClients = []string{"stack", "create", "compose", "python"}

func newSubject(client string, seed int, shares, own string) *subject {
	rng := rand.New(rand.NewPCG(uint64(seed), uint64(slices.Index(dataClients, client))))
	s := &subject{storage: storages[seed%len(storages)], client: client, seed: seed}
	s.short, s.count = s.name+strconv.Itoa(seed), s.replicas[rng.IntN(len(s.replicas))]
	if s.when == "" {
		s.when = []string{"start", "later", "stop"}[rng.IntN(3)]
	}
	s.mount = strings.NewReplacer("SERVICE", s.fullName(), "OWN", own, "SHARE", filepath.Join(shares, s.fullName())).Replace(s.mount)
	return s
}

// mustMove reports whether a subject has to run in full while a node is away. "compose up" keeps a service with each path of a node that it
// may write to, and each replica with the volumes of its image, as the manual says.
func (s *subject) mustMove() bool {
	pinnedByCompose := s.client == "compose" && (strings.HasPrefix(s.mount, "type=bind") || s.image != image)
	return s.count > 0 && !pinnedByCompose && (s.promise == noRecords || s.promise == slotRecords && s.count > 1 && s.client != "compose")
}

func (s *subject) command() []string {
	return []string{"/bin/sample", "record", s.file, s.when, "/run/journal/" + s.fullName()}
}

const taskVariable = "{{.Task.Slot}} {{.Task.ID}} {{.Node.Hostname}}"

// options returns those of the mount, and those of its driver.
func (s *subject) options() (options, driver map[string]string) {
	options, driver = map[string]string{}, map[string]string{}
	for option := range strings.SplitSeq(s.mount, ",") {
		key, value, _ := strings.Cut(option, "=")
		options[key] = value
		if key == "volume-opt" {
			key, value, _ = strings.Cut(value, "=")
			driver[key] = value
		}
	}
	return options, driver
}

// composeFile returns a file for the subjects of one client.
func (r *dataRun) composeFile(subjects []*subject) string {
	services, volumes := map[string]any{}, map[string]any{}
	for _, s := range subjects {
		mounts := []any{map[string]any{"type": "bind", "source": r.journals, "target": "/run/journal"}}
		if options, driver := s.options(); s.mount != "" {
			m := map[string]any{"type": options["type"], "target": options["target"]}
			if source := options["source"]; source != "" {
				m["source"] = source
				if options["type"] == "volume" {
					volumes[source] = map[string]any{"name": source, "driver_opts": driver}
				}
			}
			mounts = append(mounts, m)
		}
		deploy := map[string]any{
			"replicas": s.count, "update_config": map[string]any{"monitor": "1s"}, "restart_policy": map[string]any{"delay": "1s"},
		}
		if s.count == 0 {
			deploy["mode"] = "global"
			delete(deploy, "replicas")
		}
		services[s.short] = map[string]any{
			"image": s.image, "command": s.command(), "volumes": mounts, "deploy": deploy,
			"environment": map[string]string{"TASK": taskVariable, "RELEASE": strconv.Itoa(r.release)},
		}
	}
	return r.writeJSON(map[string]any{"version": "3.8", "services": services, "volumes": volumes})
}

func (r *dataRun) writeJSON(value any) string {
	text, err := json.Marshal(value)
	file := filepath.Join(r.t.TempDir(), "file.json")
	if err != nil || os.WriteFile(file, text, 0o644) != nil {
		r.t.Fatal("cannot write", file, err)
	}
	return file
}

// deploy creates or updates the subjects of a client, and does not wait for them.
func (r *dataRun) deploy(client string) {
	subjects := slices.DeleteFunc(slices.Clone(r.subjects), func(s *subject) bool { return s.client != client })
	if len(subjects) == 0 {
		return
	}
	switch client {
	case "stack":
		r.mustDocker("node1", "stack", "deploy", "-c", r.composeFile(subjects), client)
	case "compose":
		r.mustMeshctl("compose", "-p", client, "-f", r.composeFile(subjects), "up", "--pull", "never", "--wait-timeout", "170")
	case "python":
		r.must("/usr/bin/python3", "testdata/deploy.py", "unix://"+r.socket("node1"), r.composeFile(subjects), client)
	case "create":
		for _, s := range subjects {
			r.createOrUpdate(s)
		}
	}
}

func (r *dataRun) createOrUpdate(s *subject) {
	release := fmt.Sprint("RELEASE=", r.release)
	if r.release > 0 {
		r.mustDocker("node1", "service", "update", "--detach", "--env-add", release, s.fullName())
		return
	}
	args := []string{"service", "create", "--detach", "--name", s.fullName(), "--env", release, "--env", "TASK=" + taskVariable,
		"--update-monitor", "1s", "--restart-delay", "1s", "--mount", "type=bind,target=/run/journal,source=" + r.journals}
	if s.mount != "" {
		args = append(args, "--mount", s.mount)
	}
	if s.count == 0 {
		args = append(args, "--mode", "global")
	} else {
		args = append(args, "--replicas", strconv.Itoa(s.count))
	}
	r.mustDocker("node1", slices.Concat(args, []string{s.image}, s.command())...)
}
