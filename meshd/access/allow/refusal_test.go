package allow

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

var (
	advisesAdmin = regexp.MustCompile(`role admin|[oO]nly (an )?admins?|(ask|let) an admin`)
	grantCommand = regexp.MustCompile(`meshctl access grant shop( .*)$`)
	grantFlag    = regexp.MustCompile(` --(\S+) ((?:'[^']*'|\\'|[^' ])+)`)
	refusalCall  = regexp.MustCompile(`(?:\bc\.refuse|\.forAdmins)\(("(?:[^"\\]|\\.)*")`)
	verb         = regexp.MustCompile(`%(\[\d\])?[.\d]*[a-z]`)
)

var ann = access.User{Name: "ann", Role: access.Deployer, Stacks: []string{"shop"}}

// granting returns the grants of shop after a command, or an error if the manager would refuse that.
func granting(v *store.View, flags string) (*store.Stack, error) {
	next := *v.Stack("shop")
	for _, m := range grantFlag.FindAllStringSubmatch(flags, -1) {
		var err error
		value := strings.NewReplacer(`'\''`, "'", "'", "").Replace(m[2])
		add := func(list *[]string, parse func(string) (string, error)) {
			value, err = parse(value)
			*list = append(slices.DeleteFunc(slices.Clone(*list), func(o string) bool { return Widest(o) == Widest(value) }), value)
		}
		map[string]func(){
			"host": func() { add(&next.Hosts, ParseHost) }, "port": func() { add(&next.Ports, ParsePort) },
			"path": func() { add(&next.Paths, ParsePath) }, "image": func() { add(&next.Images, ParseImage) },
			"network":      func() { next.Networks = slices.Concat(next.Networks, []string{v.NetworkByName(value).ID}) },
			"max-replicas": func() { next.MaxReplicas, err = strconv.ParseInt(value, 10, 64) },
			"max-memory":   func() { next.MaxMemory, err = units.RAMInBytes(value) },
		}[m[1]]()
		if err != nil {
			return nil, err
		}
	}
	_, err := Grant(v, &next)
	return &next, err
}

// withGrants returns the result of a request in a copy of the cluster in which shop has other grants.
func withGrants(t *testing.T, st *store.Store, grants *store.Stack, request func(*store.View) error) (err error) {
	d := st.Draft()
	if err := store.Transact(t.Context(), d, d.Local(), func(tx *store.Tx) error {
		next := *grants
		next.Meta = tx.Stack("shop").Meta
		tx.Update(&next)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	d.View(func(v *store.View) { err = request(v) })
	return err
}

// requests returns all ways in which a deployer meets a service with some settings.
func requests(t *testing.T, members string) map[string]func(*store.View) error {
	plain := serviceWith(t, "shop_web")
	with := func() *store.Service { return serviceWith(t, "shop_web", members) }
	return map[string]func(*store.View) error{
		"create":  func(v *store.View) error { return Service(v, "shop", nil, with()) },
		"replace": func(v *store.View) error { return Service(v, "shop", with(), plain) },
		"enter":   func(v *store.View) error { return Confined(v, with()) },
		"run":     func(v *store.View) error { return Template(v, "shop", plain, &with().Spec.TaskTemplate) },
		"check": func(v *store.View) error {
			return Stack(v, ann, Intent{Stack: "shop", Services: []swarm.ServiceSpec{with().Spec}})
		},
	}
}

// A refusal may name the admin's role only if the request fails even with all grants. Otherwise its command must work, and be enough. The
// cases must reach each refusal in the code of this package.
func TestNoRefusalAdvisesAdminInsteadOfAGrant(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	mounter := serviceWith(t, "shop_files", inContainer(`"Image":"shop_files","Mounts":[{"Type":"bind","Source":"/srv/files"},`+
		`{"Type":"volume","Source":"shop_files"}]`))
	st := twoStacksStore(t, mounter, &store.Image{Repository: "bank_web", Digest: digest})
	all := map[string]func(*store.View) error{
		"build": func(v *store.View) error { _, err := ImageName(v, ann, "shop_files"); return err },
		"file":  func(*store.View) error { return File(&store.Node{}) },
		"subnet": func(v *store.View) error {
			return Network(v, "shop", networkWith(t, "shop_a", `"IPAMOptions":{"Configs":[{"Subnet":"192.0.2.0/24"}]}`))
		},
	}
	for _, c := range append(waysOut(), [][2]string{
		{inVolume(`"shop_files"`)}, {inContainer(`"Image":"` + digest + `"`)}, {inContainer(`"Image":"shop_web@` + digest + `"`)},
		{inLabels(`"mesh.unknown":"1","mesh.schedule":"never"`)}, {inNetwork(`"missing"`)},
		{inBind(`"/srv/a"},{"Type":"bind","ReadOnly":true,"Source":"/srv/a"`)}, {inBind(`"/srv/a"},{"Type":"bind","Source":"/srv/a/b"`)},
	}...) {
		for way, request := range requests(t, c[0]) {
			all[way+" "+c[0]] = request
		}
	}
	everything := &store.Stack{
		Name: "shop", Images: []string{"*"}, Networks: []string{"shared", "bank_net"},
		Ports: []string{"auto", "1-65535/tcp", "1-65535/udp"},
		Hosts: []string{"*", "*.example", "shop.example", "*.shop.example", "*.a.shop.example", "*.example.org", "tasks.api"},
		Paths: []string{"/srv/shop", "/srv/shop/link", "/srv/it's $HOME", "/srv/files", "/srv/a", "/srv/a/b", "/etc/localtime"},
	}
	var seen []string
	judge := func(name string, request func(*store.View) error) {
		var err, refused error
		var granted *store.Stack
		if st.View(func(v *store.View) { err = request(v) }); err == nil {
			return
		}
		text := err.Error()
		if seen = append(seen, text); advisesAdmin.MatchString(text) && withGrants(t, st, everything, request) == nil {
			t.Errorf("%s: a grant would do: %s", name, text)
		}
		command := grantCommand.FindStringSubmatch(text)
		if command == nil {
			return
		}
		if st.View(func(v *store.View) { granted, refused = granting(v, command[1]) }); refused != nil {
			t.Errorf("%s: %s fails: %v", name, command[0], refused)
		} else if err := withGrants(t, st, granted, request); err != nil && grantCommand.MatchString(err.Error()) {
			t.Errorf("%s: %s is not enough: %v", name, command[0], err)
		}
	}
	for name, request := range all {
		judge(name, request)
	}
	storetest.Do(t, st, st.Local(), func(tx *store.Tx) {
		grants, cluster := *tx.Stack("shop"), *tx.Cluster()
		grants.MaxReplicas, grants.MaxMemory, cluster.Spec.Labels = 1, 1<<20, map[string]string{label.Encrypt: "all"}
		tx.Update(&grants)
		tx.Update(&cluster)
	})
	judge("plain text", func(v *store.View) error {
		return Network(v, "shop", networkWith(t, "shop_a", `"DriverConfiguration":{"Options":{"encrypted":"false"}}`))
	})
	sized := inTask(`"Resources":{"Limits":{"MemoryBytes":104857600}}`) + `,"Mode":{"Replicated":{"Replicas":3}}`
	for _, members := range []string{sized, `"Mode":{"Replicated":{"Replicas":3}},` + inLabels(`"mesh.schedule.concurrency":"allow"`)} {
		for way, request := range requests(t, members) {
			judge(way+" "+members, request)
		}
	}
	wantAllRefusals(t, seen)
}

// wantAllRefusals checks that each refusal in the source has given one of some texts.
func wantAllRefusals(t *testing.T, texts []string) {
	files, _ := filepath.Glob("*.go")
	count := 0
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source, _ := os.ReadFile(file)
		for _, m := range refusalCall.FindAllSubmatch(source, -1) {
			format, _ := strconv.Unquote(string(m[1]))
			pattern := strings.ReplaceAll(regexp.QuoteMeta(verb.ReplaceAllString(format, "\x00")), "\x00", ".*")
			if count++; !slices.ContainsFunc(texts, regexp.MustCompile(pattern).MatchString) {
				t.Errorf("%s: no case reaches the refusal %q", file, format)
			}
		}
	}
	if count < 30 {
		t.Errorf("found only %d refusals in the source", count)
	}
}

func TestGrantsOfPorts(t *testing.T) {
	on := func(port int, labels string) string {
		return inPort(fmt.Sprint(`"PublishedPort":`, port)) + "," + inLabels(labels)
	}
	var many []string
	for port := range 1000 {
		many = append(many, fmt.Sprint(`"PublishedPort":`, 20000+port))
	}
	bank := serviceWith(t, "bank_ssh", inPort(`"PublishedPort":2222`))
	twoStacks(t, func(v *store.View) {
		for members, want := range map[string]string{
			on(5432, `"mesh.publish.5432":"127.0.0.1,::1"`):               "",
			on(5432, `"mesh.publish":"lo"`):                               "",
			on(0, `"mesh.publish":"127.0.0.0/8"`):                         "",
			on(5433, `"mesh.publish":"lo"`):                               "blog --port 127.0.0.1:5433",
			on(80, `"mesh.publish":"lo"`):                                 "blog --port 127.0.0.1:80",
			on(5432, ``):                                                  "blog --port 5432",
			on(5432, `"mesh.publish":"lo","mesh.publish.5432":"eth0"`):    "blog --port 5432",
			on(5432, `"mesh.publish":"127.0.0.1,192.0.2.1"`):              "blog --port 5432",
			on(5432, `"mesh.publish":"127.0.0.1/0"`):                      "blog --port 5432",
			on(5432, `"mesh.publish":"::1/0"`):                            "blog --port 5432",
			on(5432, `"mesh.publish":""`):                                 "blog --port 5432",
			on(0, `"mesh.publish.0":"lo"`):                                "blog --port auto",
			on(0, `"mesh.publish":"lo","mesh.publish.30000":"0.0.0.0/0"`): "blog --port auto",
			on(8005, `"mesh.publish":"lo"`):                               "choose another",
			on(2222, ``):                                                  "choose another",
			inPort(strings.Join(many, "},{")):                             "blog --port 20000-20999",
			inPort(`"PublishedPort":80,"TargetPort":81`):                  "mesh.http.host=NAME and mesh.http.port=81",
		} {
			err := Service(v, "blog", nil, serviceWith(t, "blog_web", members))
			wantRefusal(t, fmt.Sprintf("%.99s", members), err, want)
			if err != nil && strings.Contains(err.Error(), "--port") != strings.Contains(want, "--port") {
				t.Errorf("%.99s: got %v, want a command only with %q", members, err, want)
			}
		}
		if _, err := Grant(v, &store.Stack{Name: "wiki", Ports: []string{"5000-6000/tcp"}}); err == nil {
			t.Error("a port that blog has on loopback was granted again")
		}
	}, bank, &store.Stack{Name: "blog", Ports: []string{"127.0.0.1:5432/tcp", "127.0.0.1:auto"}})
}
