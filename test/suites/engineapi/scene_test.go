package engineapi

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/labtest"
)

// scene has the objects of one engine that requests refer to. Before each request, they are as they were at first.
type scene struct {
	t             *testing.T
	engine, meshd string
	// overlay is the ID of the cluster's network "front". A bridge network has its first letters as its name.
	overlay string
	began   time.Time
	// ids has the IDs of the objects by their words, and whole their state after build.
	ids   map[string]string
	whole objects
}

// call sends a request that must succeed, and decodes the response into v.
func call(t *testing.T, socket, line, body string, v any) {
	t.Helper()
	method, path, _ := strings.Cut(line, " ")
	res := send(t.Context(), socket, request{method: method, path: path, body: body, header: []string{"Content-Type: application/json"}})
	if res.failure != "" || res.status >= 400 {
		t.Fatalf("%s: %d %s %s", line, res.status, res.body, res.failure)
	}
	if v != nil {
		labtest.Must(t, json.Unmarshal([]byte(res.body), v))
	}
}

func archive(files map[string][]byte) string {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for name, data := range files {
		_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))})
		_, _ = w.Write(data)
	}
	_ = w.Close()
	return out.String()
}

// importTools creates an image with this machine's head, which echoes a line of its input and ends.
func importTools(t *testing.T, engine string) {
	program, err := exec.LookPath("head")
	labtest.Must(t, err)
	libraries, err := exec.CommandContext(t.Context(), "ldd", program).Output()
	labtest.Must(t, err)
	files := map[string][]byte{}
	for _, path := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), program) {
		data, err := os.ReadFile(path)
		labtest.Must(t, err)
		files[strings.Replace(path, program, "/bin/head", 1)[1:]] = data
	}
	call(t, engine, "POST /images/create?fromSrc=-&repo=tools", archive(files), nil)
}

// object is a container, network, volume or tag. state has what a request may change of it.
type object struct{ kind, name, id, state string }

type objects []object

func (all objects) String() string {
	var lines []string
	for _, o := range all {
		lines = append(lines, o.kind+" "+o.name+" "+o.state)
	}
	return strings.Join(lines, "; ")
}

// look returns the objects of the engine, without meshd's own.
func (s *scene) look() (all objects) {
	type item struct {
		ID, Name, State, Driver string
		Names, RepoTags         []string
		NetworkSettings         struct {
			Networks map[string]struct{ MacAddress string }
		}
	}
	var containers, networks, images []item
	var volumes struct{ Volumes []item }
	call(s.t, s.engine, "GET /containers/json?all=1", "", &containers)
	call(s.t, s.engine, "GET /networks", "", &networks)
	call(s.t, s.engine, "GET /volumes", "", &volumes)
	call(s.t, s.engine, "GET /images/json", "", &images)
	for _, c := range containers {
		name := strings.Join(c.Names, ",")
		if strings.Contains(name, "_") {
			name = "with a random name"
		}
		all = append(all, object{"containers", name, c.ID, fmt.Sprint(c.State, c.NetworkSettings.Networks)})
	}
	for _, n := range networks {
		if n.Driver != "meshd" && !slices.Contains([]string{"bridge", "host", "none"}, n.Name) {
			all = append(all, object{"networks", n.Name, n.ID, n.Driver})
		}
	}
	for _, v := range volumes.Volumes {
		all = append(all, object{"volumes", v.Name, v.Name, ""})
	}
	for _, image := range images {
		for _, tag := range image.RepoTags {
			if strings.HasPrefix(tag, "new") || strings.HasPrefix(tag, "spare") {
				all = append(all, object{"images", tag, tag, ""})
			}
		}
	}
	slices.SortFunc(all, func(a, b object) int { return strings.Compare(a.kind+a.name, b.kind+b.name) })
	return all
}

// build removes what differs from the first state, and creates what is missing. now is the result of look.
func (s *scene) build(now objects) {
	if s.whole != nil && slices.Equal(now, s.whole) {
		return
	}
	has := map[string]bool{}
	for _, o := range now { // containers come first
		if slices.Contains(s.whole, o) {
			has[o.kind+" "+o.name] = true
		} else {
			call(s.t, s.engine, "DELETE /"+o.kind+"/"+o.id+"?force=1", "", nil)
		}
	}
	create := func(name, word, line, body string) {
		if has[name] {
			return
		}
		var created struct{ ID string }
		call(s.t, s.engine, line, body, &created)
		s.ids[word] = created.ID
	}
	const container = `{"Image":"tools","Cmd":["head","-n1"],"OpenStdin":true,"StopTimeout":0,"HostConfig":{"NetworkMode":"bridge"}}`
	create("networks "+s.overlay[:2], "bridge", "POST /networks/create", `{"Name":"`+s.overlay[:2]+`"}`)
	create("networks services", "other", "POST /networks/create", `{"Name":"services","Labels":{"a":"<&>"}}`)
	create("volumes front", "", "POST /volumes/create", `{"Name":"front"}`)
	create("volumes create", "", "POST /volumes/create", `{"Name":"create","Labels":{"a":"b"}}`)
	create("containers /create", "stopped", "POST /containers/create?name=create", container)
	create("containers /front", "running", "POST /containers/create?name=front", container)
	if !has["containers /front"] {
		call(s.t, s.engine, "POST /containers/front/start", "", nil)
	}
	if !has["images spare/json:1"] {
		call(s.t, s.engine, "POST /images/tools/tag?repo=spare/json&tag=1", "", nil)
	}
	s.whole = s.look()
}

var (
	word = regexp.MustCompile(`\$([a-z]+)(\d*)`)
	// noise is a damaged archive that is larger than the buffers on its way.
	noise = func() string {
		data := make([]byte, 3<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		return string(data)
	}()
)

// fill replaces the words of a request. A number behind a word shortens its value. The second result replaces the values by their words.
func (s *scene) fill(r request, now time.Time) (request, *strings.Replacer) {
	if strings.Contains(r.path, "$exec") {
		var created struct{ ID string }
		call(s.t, s.engine, "POST /containers/front/exec", `{"AttachStdin":true,"AttachStdout":true,"Cmd":["head","-n1"]}`, &created)
		s.ids["exec"] = created.ID
	}
	s.ids["overlay"], s.ids["now"] = s.overlay, fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond())
	s.ids["began"] = fmt.Sprint(s.began.Unix())
	var back []string
	for _, text := range []*string{&r.path, &r.query, &r.body} {
		*text = word.ReplaceAllStringFunc(*text, func(w string) string {
			parts := word.FindStringSubmatch(w)
			value, length := s.ids[parts[1]], 0
			if _, err := fmt.Sscan(parts[2], &length); err == nil {
				value = value[:length]
			}
			if length == 4 { // the patterns of plain find longer IDs
				back = append(back, " "+value+" ", " "+w+" ", " "+value+":", " "+w+":", " "+value+`"`, " "+w+`"`, "["+value+":", "["+w+":",
					"["+value+"]", "["+w+"]")
			}
			return value
		})
	}
	return r, strings.NewReplacer(back...)
}

func newScene(t *testing.T, engine, meshd, overlay string) *scene {
	s := &scene{t: t, engine: engine, meshd: meshd, overlay: overlay, began: time.Now()}
	var image struct{ ID string }
	call(t, engine, "GET /images/tools/json", "", &image)
	s.ids = map[string]string{
		"image": strings.TrimPrefix(image.ID, "sha256:"), "noise": noise, "tar": archive(map[string][]byte{"note": []byte("text")}),
	}
	s.build(s.look())
	return s
}
