package translate

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/limits"
)

func projectFiles(t *testing.T) string {
	dir := t.TempDir()
	files := map[string]string{
		"conf/a.conf": "a", "conf/sub/empty": "", "conf/tls.pem": "-----BEGIN PRIVATE KEY-----", "kept/.gitkeep": "",
		"large": strings.Repeat("x", limits.Config+1), "inc.yaml": "services: {c: {image: i, volumes: ['/srv/c:/c', './c:/d']}}",
	}
	for i := range maxFiles {
		files[fmt.Sprint("many/", i)] = ""
	}
	for name, data := range files {
		file := filepath.Join(dir, name)
		os.MkdirAll(filepath.Dir(file), 0o755)
		os.WriteFile(file, []byte(data), 0o644)
		os.Chmod(file, 0o644)
	}
	for link, to := range map[string]string{"conf/in": "a.conf", "conf/out": "../large", "conf/loop": ".", "broken": "gone"} {
		os.Symlink(to, filepath.Join(dir, link))
	}
	return dir
}

// translated returns the errors, the notes and the project as JSON without quotes.
func translated(t *testing.T, dir, text string, known Facts) string {
	sources := Sources{}
	details := types.ConfigDetails{WorkingDir: dir, Environment: types.Mapping{"PWD": dir, "DIR": dir}, ConfigFiles: []types.ConfigFile{{Content: []byte(text)}}}
	p, err := loader.LoadWithContext(t.Context(), details, sources.Record, func(o *loader.Options) { o.SetProjectName("p", true) })
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	sources.Attach(p)
	known.Disk = Disk{os.Stat, os.Lstat, os.ReadDir, os.ReadFile, filepath.EvalSymlinks}
	result, err := Project(p, nil, known)
	if err != nil {
		return "refused " + err.Error()
	}
	out, _ := json.Marshal(*result.Project)
	return fmt.Sprint(result.Notes) + strings.NewReplacer(`"`, "", `\`, "").Replace(string(out))
}

func TestKeys(t *testing.T) {
	dir := projectFiles(t)
	t.Setenv("HOME", dir)
	redis := Facts{Images: map[string]composeapi.Image{"a": {Volumes: []string{"/data"}, Server: []string{"redis-server"}}}}
	redis8 := Facts{Images: map[string]composeapi.Image{"a": {Data: "/data", Server: []string{"redis-server"}}}}
	inPlace := Facts{Node: "n1", Shared: map[string]composeapi.Network{"proxy": {Shared: true}}}
	earlier := Facts{Volumes: map[string][]string{"p_" + anonymousVolume(&types.Project{Name: "p"}, "a", "/anon"): nil}}
	for _, c := range []struct {
		a, b, top, want, not string
		known                Facts
	}{
		{known: redis, b: "volumes_from: [a]", want: `name:p_a.data-bd47413b-{{.Task.Slot}}.*name:p_a.data-bd47413b-1`},
		{known: redis, a: "tmpfs: /data, command: redis-server --save 1", want: "hostname:p-a-{{.Task.Slot}}", not: "a.data|a.restart"},
		{known: redis, a: "command: redis-cli flushall", want: "a.restart is not set"},
		{known: inPlace, a: "volumes: [./conf:/c]", want: `node.id==n1.*type:bind.*device:/.*/conf`, not: "configs|node.id.*node.id"},
		{known: inPlace, a: "volumes: [data:/d]", b: "profiles: [x], volumes: [data:/d:ro, ./dumps:/e]", top: "volumes: {data: }", want: "node.id==n1"},
		{known: inPlace, a: "networks: [proxy], ports: ['80:80']", top: "networks: {proxy: {external: true}}", want: "mode:host.*mesh.engine-network:proxy"},
		{a: "volumes: [data:/d:z], networks: [my.net]", top: "volumes: {data: }\nnetworks: {my.net: }", want: "name:p_my--net", not: "selinux"},
		{a: "volumes: [./conf/a.conf:/a], scale: 2", want: `LOST.*mesh-files/a:ro`},
		{a: "volumes: [./x:/x]", b: "volumes: [./y:/y]", top: " c: {image: i, profiles: [x], volumes: [./x:/x, ./y:/y]}", want: "mesh-together.*mesh-together"},
		{a: "volumes: [./conf/a.conf:/a]", want: `volumes.0 what services write.*target:/a,mode:0644.*mesh-files/a`, not: "type:bind"},
		{a: "volumes: [./conf:/c:ro]", want: `loop is left out.*out is left out.*/c/a.conf.*/c/in.*empty-\w+,target:/c/sub/empty.*secrets:..source:conf-tls-pem.*/c:ro`},
		{a: "volumes: [./conf:/c:ro, ./data:/c/sub, ./conf/a.conf:/c/tls.pem]", want: "/c/a.conf", not: "secrets|/c/sub/empty"},
		{a: "volumes: [./conf:/c]", want: `refused services.a.volumes.0: .*:ro.*volume import`},
		{a: "volumes: [./large:/l, ./many:/m:ro]", want: `refused .*1000 KiB.*\n.*500 files`},
		{a: "volumes: [./nginx.conf:/n, ./broken:/b]", want: `refused .*nginx.conf does not exist.*\n.*broken does not exist`},
		{a: "volumes: [./data:/d]", b: "volumes: ['${PWD}/data/:/e']", want: `data-c2bbd0a0,target:/d.*data-c2bbd0a0,target:/e.*mesh.directory:./data`},
		{a: "volumes: [./kept:/k, ~/x:/x, ./conf.d:/c]", want: `kept is the volume.*~/x is the volume.*conf.d is the volume`},
		{a: "volumes: [./data:/d]", b: "profiles: [x], volumes: [./data/sub:/e]", want: `source:data-sub-\w+,target:/d/sub`},
		{a: "volumes: [./data:/d:ro]", b: "volumes: [./data/sub:/e]", want: `/d:ro,mode=755.*target:/d/sub`, not: "target:/d,"},
		{a: "volumes: ['${DIR}/data:/d']", want: `stays there.*mesh.volume.move:false.*type:bind`},
		{a: "volumes: [/var/run/docker.sock:/s, {type: bind, source: /srv, target: /t, read_only: true}]", want: "type:bind.*type:bind", not: "type:volume"},
		{top: "include: [inc.yaml]", want: `/srv/c is a path on a node.* ./c is the volume`},
		{known: earlier, a: "volumes: [/anon]", b: "volumes_from: [a:ro]", want: `source:a-anon.*source:a-anon-\w+,target:/anon,read_only:true`},
		{a: "secrets: [s]", top: "secrets: {s: {file: conf/sub/empty}}", want: `empty-\w+,target:/run/secrets/s`, not: "source:s"},
		{a: "container_name: one, hostname: two", b: "links: [a:three]", want: `aliases:.one,two,three`, not: "restart:true"},
		{top: " c.test: {image: i}", want: `hostname:p-c-test-`, not: "refused"},
		{top: " c.test: {image: i}\n c--test: {image: i}", want: `refused services.c.test: .*same name`},
		{known: redis8, want: `name:p_a.data-bd47413b-{{.Task.Slot}}`, not: "LOSES"},
		{known: redis8, a: "command: --dir /srv/db", want: "name:p_a.srv-db-", not: "a.data"},
		{known: redis8, a: "volumes: [/srv:/data]", not: "a.data|LOSES"},
		{known: Facts{Images: map[string]composeapi.Image{"a": {Data: "/srv/pg/data"}}}, a: "volumes: [/srv:/srv/pg]", not: "a.srv-pg"},
		{known: Facts{Images: map[string]composeapi.Image{"a": {Server: []string{"redis-server"}}}}, want: "a.image .*LOSES"},
		{known: inPlace, a: "extra_hosts: ['host.docker.internal:host-gateway']", want: "node.id==n1"},
		{a: "links: [b:x], hostname: x", want: `refused services.a.links.0`},
		{a: `restart: "no", shm_size: 1m`, want: `mesh.once:true.*/dev/shm:size=1048576`},
		{a: `restart: "no", expose: [80]`, want: `condition:none`, not: `expose:\[|mesh.once`},
		{a: "command: seed, depends_on: [b]", want: `restart:on-failure`, not: "b.restart"},
		{a: "network_mode: host, ports: ['80:80'], hostname: h", want: `name:host.*external:true`, not: `published|aliases:.h`},
		{a: "network_mode: service:b, runtime: runsc", want: `refused .*network_mode.*\n.*runtime`},
		{a: "networks: {n: {ipv4_address: 10.9.0.2}}", top: "networks: {n: {driver: bridge, ipam: {config: [subnet: 10.9.0.0/24]}}}",
			want: `mesh.vip:p_n=10.9.0.2.*ip_range:10.9.0.128/25.*attachable:true`, not: "bridge"},
		{top: "networks: {default: {driver_opts: {com.docker.network.bridge.enable_icc: 'false'}}}", want: "refused .*enable_icc"},
		{a: "privileged: true, pid: host, gpus: all, devices: [/dev/a, a.com/b=c]", want: `devices:/dev/a:/dev/a:rwm,a.com/b=c,gpus=all capability=gpu,mesh.privileged:true,pid`},
		{a: "deploy: {resources: {reservations: {devices: [{driver: nvidia, count: 2, capabilities: [gpu]}]}}}", want: "gpus=2 driver=nvidia"},
		{a: "cpu_shares: 5, cpu_quota: 50000", want: "services.a.cpu_shares has no effect.*cpus:0.5", not: "cpu_shares:"},
		{a: "post_start: [command: x]", want: "refused services.a.post_start"},
		{a: "environment: {A: '{{.Title}}', B: '{{.Task.Slot}}'}", want: `A:{{{{}}.Title}},B:{{.Task.Slot}}`},
		{a: "cap_drop: [ALL], tmpfs: /t, devices: [/dev/a], extra_hosts: ['h:10.0.0.1'], dns: 10.0.0.1, pre_start: [command: x]", want: `pre_start:`, not: "ALL.*ALL"},
		{a: "pre_start: [{command: x, read_only: true}]", want: "refused services.a.pre_start.0.read_only"},
	} {
		text := fmt.Sprintf("services:\n a: {image: i, %s}\n b: {image: i, %s}\n%s", c.a, c.b, c.top)
		got := translated(t, dir, text, c.known)
		if !regexp.MustCompile(c.want).MatchString(got) || c.not != "" && regexp.MustCompile(c.not).MatchString(got) {
			t.Errorf("%s\ngot %s\nwant %s, and not %q", text, got, c.want, c.not)
		}
		if again := translated(t, dir, text, c.known); again != got {
			t.Errorf("%s\nis first %s\nand then %s", text, got, again)
		}
	}
}

func TestPrivateFilesStayReadable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	os.WriteFile(file, nil, 0o600)
	info, _ := os.Stat(file)
	for _, c := range []struct{ system, user, want string }{
		{"linux", "", fmt.Sprint("600 ", os.Getuid())}, {"linux", "70:70", "600 70"}, {"darwin", "", "644 "}, {"windows", "", "755 "},
	} {
		var s service
		var ref types.FileReferenceConfig
		s.User = c.user
		s.setAccess(&ref, info, c.system)
		if got := fmt.Sprintf("%o %s", int(*ref.Mode), ref.UID); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
