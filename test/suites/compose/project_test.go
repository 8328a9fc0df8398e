package compose

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"

	"go.yaml.in/yaml/v3"
)

// lightSeeds is the last of the seeds that need only the image store.
const lightSeeds = 8

const importSQL = "CREATE TABLE notes (id serial, note text);\nINSERT INTO notes (note) VALUES ('imported');\n"

// servers describes the images of generated projects.
var servers = map[string]struct{ data, port string }{
	"store":    {"/data", "80"},
	"redis":    {"/data", "6379"},
	"postgres": {"/var/lib/postgresql/data", "5432"},
	"mariadb":  {"/var/lib/mysql", "3306"},
}

type keys = map[string]any

// dice makes all choices of a seed.
type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func pick[T any](d dice, from ...T) T { return from[d.IntN(len(from))] }

// project is a generated project.
type project struct {
	name              string
	db, web           *service
	backup            *service // in a profile; nil if db has no volume to share
	volumes, networks keys
	files             map[string]string // in the project's directory
	serverFiles       map[string]string // elsewhere on the server's disk
}

// service is an entry of the Compose file, and what the test knows about it.
type service struct {
	Image         string   `yaml:",omitempty"`
	Build         string   `yaml:",omitempty"`
	EnvFile       string   `yaml:"env_file,omitempty"`
	Command       string   `yaml:",omitempty"`
	ContainerName string   `yaml:"container_name,omitempty"`
	Hostname      string   `yaml:",omitempty"`
	Restart       string   `yaml:",omitempty"`
	DependsOn     keys     `yaml:"depends_on,omitempty,flow"`
	Environment   keys     `yaml:",omitempty,flow"`
	Healthcheck   keys     `yaml:",omitempty,flow"`
	Labels        keys     `yaml:",omitempty,flow"`
	Expose        []string `yaml:",omitempty,flow"`
	Networks      []string `yaml:",omitempty,flow"`
	Ports         []string `yaml:",omitempty,flow"`
	Profiles      []string `yaml:",omitempty,flow"`
	Volumes       []string `yaml:",omitempty,flow"`

	name, server string
	source       string // of the mount with its data; "" for an anonymous volume
	config       string // the file that the user edits
	published    int
	neverHealthy bool

	// The steps change these.
	imported, written []string // rows
	stopped           bool
	wasDown           bool
	recreated         bool // Compose may have replaced its container
	renewed           bool // since the last write, Compose may have created the container again
	edited            bool // since its files were sent
	unpulled          bool // the registry has a newer image
	upgraded          bool // by an "up" after "down", without a pull
}

// container returns the name that Compose gives the container of s.
func (s *service) container(project string) string {
	return cmp.Or(s.ContainerName, project+"-"+s.name+"-1")
}

func (p *project) services() []*service { return []*service{p.db, p.web} }

func (p *project) String() string {
	services := keys{"db": p.db, "web": p.web}
	if p.backup != nil {
		services["backup"] = p.backup
	}
	text, _ := yaml.Marshal(keys{"services": services, "volumes": p.volumes, "networks": p.networks})
	return string(text)
}

func newProject(d dice, seed int) *project {
	p := &project{name: fmt.Sprint("shop", seed), volumes: keys{}, networks: keys{}, files: map[string]string{}, serverFiles: map[string]string{}}
	server := "store"
	if d.oneIn(9) && seed > lightSeeds {
		server = pick(d, "postgres", "redis", "mariadb")
	}
	p.db, p.web = p.newService(d, "db", server), p.newService(d, "web", "store")
	p.addStartup(d)
	if d.oneIn(5) {
		p.db.Environment["LISTEN"] = "db"
	}
	if !d.oneIn(3) {
		p.web.published = 10000 + seed%10000
		p.web.Ports = []string{fmt.Sprint(p.web.published, ":80")}
	}
	if d.oneIn(3) {
		name := pick(d, "back", "back", "shop.internal")
		p.networks[name] = keys{"driver": "bridge"}
		p.db.Networks, p.web.Networks = []string{name}, pick(d, []string{name}, []string{name, "default"})
	}
	if p.db.source != "" {
		p.backup = &service{
			Image: "localhost/store:1", Profiles: []string{"tools"}, Networks: p.db.Networks, Volumes: []string{p.db.source + ":/source:ro"},
			Command: "sh -c 'cd /source; (cat rows /uploads/rows; ls -d PG_VERSION mysql appendonlydir) >>/tmp/dumps; cat /tmp/dumps'",
		}
		if p.web.source != "" {
			p.backup.Volumes = append(p.backup.Volumes, p.web.source+":/uploads:ro")
		}
		if seed%3 == 0 {
			p.backup.Volumes = append(p.backup.Volumes, "./backups:/tmp")
		}
	}
	p.addSources(d)
	return p
}

// addSources chooses where the image of web comes from, and gives both services what owners often have: one file with variables, and a
// directory that stays empty.
func (p *project) addSources(d dice) {
	switch d.IntN(3) {
	case 0:
		p.web.Image = "localhost:5000/store:" + p.name
	case 1:
		p.web.Image, p.web.Build = "", "./image"
		p.files["image/Dockerfile"] = "FROM localhost/store:1\n"
	}
	p.files["shared.env"] = "SHARED=first\n"
	for _, s := range p.services() {
		s.EnvFile = "shared.env"
		if d.oneIn(2) {
			s.Volumes = append(s.Volumes, "./log/"+s.name+":/log")
		}
	}
}

func (p *project) newService(d dice, name, server string) *service {
	s := &service{
		name: name, server: server, Image: "localhost/" + server + ":1",
		Labels:        keys{"test": p.name + "-" + name},
		Environment:   keys{"GREETING": p.name + "-" + name},
		Restart:       pick(d, "", "always", "unless-stopped"),
		ContainerName: pick(d, "", "", "", "my-"+p.name+"-"+name),
		Hostname:      pick(d, "", "", "", name+"-host"),
		Expose:        pick(d, nil, nil, []string{"9000"}),
	}
	if d.oneIn(3) {
		s.Healthcheck = keys{"test": "/entrypoint rows", "interval": "4s", "retries": 40}
	}
	p.addData(d, s)
	p.addFiles(d, s)
	return s
}

// addData chooses where a service keeps its data. Without a mount, that is the VOLUME of its image.
func (p *project) addData(d dice, s *service) {
	target := servers[s.server].data
	switch pick(d, "image", "image", "anonymous", "named", "named", "named", "relative", "relative", "absolute") {
	case "image":
		return
	case "named":
		s.source = s.name + "-data"
		p.volumes[s.source] = keys{}
		target += pick(d, "", "", "", ":rw", ":z")
	case "relative":
		s.source = "./data/" + s.name
	case "absolute":
		dir := "data/" + p.name + "-" + s.name
		s.source = "${SRV}/" + dir
		if !d.oneIn(3) && s.server == "store" {
			p.serverFiles[dir+"/rows"] = "earlier\n"
		}
	}
	s.Volumes = append(s.Volumes, strings.TrimPrefix(s.source+":"+target, ":"))
}

// addFiles mounts a file that the user edits, and perhaps one that the service writes to, like Traefik's acme.json.
func (p *project) addFiles(d dice, s *service) {
	s.config = s.name + "/app.conf"
	p.files[s.config] = "original\n"
	s.Volumes = append(s.Volumes, "./"+s.name+pick(d, ":/etc/app:ro", "/app.conf:/etc/app/app.conf:ro", "/app.conf:/etc/app/app.conf"))
	if d.oneIn(4) {
		p.files[s.name+".json"] = "{}\n"
		s.Volumes = append(s.Volumes, "./"+s.name+".json:/etc/state.json")
		if d.oneIn(3) {
			s.Environment["CHOWN"] = "1"
		}
	}
}

// addStartup adds the first import of db, and chooses who waits for what.
func (p *project) addStartup(d dice) {
	script, condition := "echo imported >>/data/rows\n", "service_started"
	switch {
	case d.oneIn(8) && p.db.server == "store": // the check gives up during the import
		script = "sleep 20\n" + script
		p.db.Healthcheck = keys{"test": "/entrypoint rows", "interval": "2s", "retries": 2}
	case d.oneIn(16): // the image lacks the program of the check
		p.web.Healthcheck, p.web.neverHealthy = keys{"test": "curl localhost", "interval": "2s", "retries": 2}, true
	case p.db.Healthcheck != nil:
		condition = "service_healthy"
	}
	if !d.oneIn(3) {
		p.web.DependsOn = keys{"db": keys{"condition": condition}}
	}
	if p.db.server != "redis" {
		p.files["init/import.sh"], p.files["init/import.sql"], p.db.imported = script, importSQL, []string{"imported"}
		p.db.Volumes = append(p.db.Volumes, "./init:/docker-entrypoint-initdb.d:ro")
	}
}
