// Package arch checks which folders may import which, and in which folders each kernel interface and large library may be used. See
// docs/architecture.md.
package arch

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/meshd/meshd"

// base has what the standard library lacks.
const base = "internal"

// folderRule lists the folders of the project that files below a folder may import, beside their own.
type folderRule struct {
	folder string
	may    []string
	reason string
}

// folderRules returns the rules. The first one that matches a folder applies.
func folderRules() []folderRule {
	return []folderRule{
		{"overlay/wellknown", nil, "the control plane imports it too"},
		{base, nil, "every package may import it"},
		{"overlay", nil, "the data plane takes plain values, so that it can be used and tested without the control plane"},
		{"dns", nil, "the resolver takes plain tables and does not depend on how they are computed"},
		{"ipvs", nil, "load balancers handle addresses and ports, not services or tasks"},
		{"certs", nil, "cryptography without dependencies can be reviewed separately"},
		{"orchestrator/liveness", []string{"certs", "orchestrator/protocol", "orchestrator/transport/rpc", "orchestrator/store", "orchestrator/tasklife"}, "whether a node is alive does not depend on what it is sent or runs"},
		{"orchestrator", []string{"certs", "overlay/floating", "overlay/hostroute", "overlay/policy", "overlay/attach/netopt", "overlay/attach/mounted", "overlay/sockdiag", "overlay/wellknown"}, "the control plane does not handle links, packets or resolvers; floating, hostroute and policy are pure, netopt only names options that the engine passes to the network driver, mounted only writes files, sockdiag only knows sockets, and wellknown only names ports"},
		{"meshd/features/web/proxy", []string{
			"meshd/routing", "meshd/features/web", "orchestrator/label", "overlay/nft/calls",
		}, "the HTTP proxy is a program of its own, and knows of the cluster only what meshd tells it"},
		{"meshd/features/web/certificates", []string{"meshd/routing", "orchestrator/label"},
			"certificates are for host names, whatever is served there"},
		{"meshd/routing/route", []string{
			"meshd/routing", "orchestrator/label", "orchestrator/label/redact",
		}, "routes are found by pure functions, which the API, the plan, meshctl and the proxy share"},
		{"meshd/plan", []string{"meshd/routing", "orchestrator", "overlay", "dns", "ipvs"},
			"the plan is a pure function from cluster state to the state of the data plane"},
		{"meshd/api/spec", []string{
			"meshd/access/owner", "meshd/api/fault", "meshd/api/lookup", "meshd/api/wire", "meshd/plan", "meshd/routing", "orchestrator", "overlay",
		}, "requests are validated by pure functions"},
		{"meshd/api/view", []string{"meshd/api/lookup", "meshd/api/spec", "meshd/api/wire", "meshd/report", "orchestrator", "overlay"}, "responses are composed by pure functions"},
		{"meshd", []string{"orchestrator", "overlay", "dns", "ipvs", "certs"}, "the daemon may use every part, but no main package and no test code"},
		{"cmd/meshctl/rollout", []string{"meshd/report", "orchestrator"}, "a deploy is judged by the control plane's own rules for tasks and nodes"},
		{"cmd/meshctl/compose", []string{
			"cmd", "meshd", "orchestrator/label", "orchestrator/limits", "orchestrator/placement", "orchestrator/protocol",
			"orchestrator/store", "orchestrator/tasklife", "orchestrator/volumes",
		}, "depends_on and pre_start become labels in the format that the leader parses"},
		{"cmd/meshctl/images", []string{
			"cmd/meshctl", "meshd/api/endpoint", "meshd/features/images/imagesapi", "meshd/report", "orchestrator/images/transfer",
		}, "a laptop sends images in the same form as a node"},
		{"cmd/meshctl/forward", []string{"cmd/meshctl", "meshd/features/forward/forwardapi"},
			"a laptop passes connections on in the same form as a node"},
		{"cmd/meshctl/dockercmd", []string{"cmd/meshctl", "meshd", "orchestrator/label", "orchestrator/label/publish"}, "lists read the addresses of a port as nodes do"},
		{"cmd/meshctl/nodes", []string{"cmd", "meshd", "orchestrator/label", "orchestrator/placement", "orchestrator/store",
			"orchestrator/tasklife", "orchestrator/volumes"},
			"before an upgrade, it reads labels as the new version will"},
		{"cmd/meshctl/oneoff", []string{"cmd/meshctl", "meshd/report", "orchestrator/store"}, "a client renews the lease that the store defines"},
		{"cmd/meshctl/compose/projects", []string{"cmd/meshctl", "meshd", "orchestrator/label", "orchestrator/store", "orchestrator/tasklife"},
			"it polls the API, and reads dependencies as the leader does"},
		{"cmd", []string{"meshd", "orchestrator/label"}, "main packages only turn flags into a Config or a label; other logic belongs into a package"},
		{"examples", nil, "applications do not depend on the platform that they run on"},
		{"test/support/need", nil, "the tests of every package import it"},
		{"test/support/eventually", nil, "the tests of every package import it"},
		{"test/support/long", nil, "the tests of every package import it"},
		{"test/support/packets", nil, "the tests of every package import it"},
		{"test/support/savedrules", nil, "the tests of nftables rules import it"},
		{"test/support/memlimit", []string{"test/support/need"}, "the tests of eBPF maps import it"},
		{"test/support/generated", nil, "the tests of every package import it"},
		{"test", []string{"meshd", "orchestrator", "overlay", "dns", "ipvs", "certs", "cmd"}, "tests may use every part"},
	}
}

// libraryRule lists the folders whose code may use a library. Tests may use any library to check results.
type libraryRule struct {
	library string
	at      []string
	reason  string
}

func libraryRules() []libraryRule {
	return []libraryRule{
		{"github.com/vishvananda/netlink", []string{"overlay/link", "ipvs/nat", "cmd/meshctl/lab"}, "EINTR, namespaces and threads are handled in one place"},
		{"github.com/vishvananda/netns", []string{"overlay/link", "cmd/meshctl/lab"}, "EINTR, namespaces and threads are handled in one place"},
		{"github.com/google/nftables",
			[]string{"overlay/nft", base + "/nftset", base + "/nftbatch", "ipvs/lvs", "ipvs/nat", "cmd/meshctl/lab"},
			"the rule sets of nodes and of containers have one owner each"},
		{"github.com/ti-mo/conntrack", []string{"overlay/nft", "ipvs/conntrack"}, "one package ends the connections that network policy forbids, and one moves connections between nodes"},
		{"github.com/moby/ipvs", []string{"ipvs/lvs"}, "the services of IPVS have one owner"},
		{"github.com/cilium/ebpf",
			[]string{
				"overlay/datapath", "overlay/policy/ebpf", "ipvs/ebpf", "dns/ebpf", "internal/conntable", "internal/growing",
				"test/bench", "test/support/vlan",
			},
			"pins, maps and programs have one owner each"},
		{"golang.zx2c4.com/wireguard", []string{"overlay/wireguard"}, "other packages need not know whether WireGuard runs in the kernel or in a process"},
		{"github.com/hashicorp/raft", []string{"orchestrator/consensus"}, "other packages use a Proposer"},
		{"go.etcd.io/bbolt", []string{"orchestrator/consensus"}, "only consensus depends on the log's format on disk"},
		{"github.com/hashicorp/memberlist", []string{"overlay/gossip"}, "its callbacks run under its locks, which only one package should have to handle"},
		{
			"github.com/miekg/dns", []string{"dns", "meshd/features/web/certificates", "test/programs/sample", "test/suites/docs/internet"},
			"messages are parsed and limited in one place; certificates for wildcards need updates of DNS zones",
		},
		{
			"github.com/moby/moby/client", []string{
				"orchestrator/agent/runner", "orchestrator/images",
				"meshd/features/backups/snapshots", "meshd/features/compose/takeover", "cmd/meshctl", "test",
			}, "only the runner, the transfer of images, backups and take-overs control the engine; meshctl and the lab are clients of meshd",
		},
		{"github.com/prometheus/client_golang", []string{
			"meshd/observe", "meshd/api/apitest", "meshd/routing/measure", "meshd/features/web/proxy",
		},
			"each process reads the metrics from its parts, which only count"},
		{"github.com/caddyserver/certmagic", []string{
			"meshd/features/web/certificates", "meshd/features/web/proxy", "meshd/features/web/storage", "cmd/meshd-http",
		}, "one package orders certificates, one stores them"},
		{"github.com/wneessen/go-mail", []string{"meshd/features/alerts/send"}, "one package sends messages"},
		{"github.com/quic-go/quic-go", []string{"meshd/features/web/proxy"}, "only the HTTP proxy speaks HTTP/3"},
		{module + "/meshd/features/web/proxy", []string{"cmd/meshd-http", "meshd/features/web/proxy"},
			"nodes that serve no HTTP do not load the proxy's code"},
		{"github.com/compose-spec/compose-go", []string{"cmd/meshctl/compose"}, "one package knows the formats of stack files"},
		{"github.com/moby/buildkit", []string{"cmd/meshctl/compose/builder"}, "the engine builds; one package is its client"},
		{"filippo.io/age", []string{"meshd/features/backups/cluster", "cmd/meshctl/importer"},
			"one package knows the format of backups; the other encrypts what it keeps nowhere"},
		{"github.com/minio", []string{"meshd/features/backups/filestore"}, "one package knows object stores"},
		{"github.com/docker/cli", []string{"cmd/meshctl"}, "the daemon must not depend on a command-line program"},
	}
}

// file is a Go file with its imports. Its path and folder are relative to the root.
type file struct {
	path, folder string
	test         bool
	main         bool
	comment      string // of the package, if this file has it
	imports      []string
}

func TestFolderRules(t *testing.T) {
	for _, f := range goFiles(t) {
		for _, problem := range folderProblems(f) {
			t.Error(problem)
		}
	}
}

func TestLibraryRules(t *testing.T) {
	for _, f := range goFiles(t) {
		for _, problem := range libraryProblems(f) {
			t.Error(problem)
		}
	}
}

// The rules must detect violations.
func TestRules(t *testing.T) {
	for _, c := range []struct {
		f                  file
		folders, libraries int
	}{
		{file{folder: "overlay/link", imports: []string{module + "/orchestrator/store"}}, 1, 0},
		{file{folder: "overlay", imports: []string{module + "/overlay/link"}}, 0, 0},
		{file{folder: "orchestrator/leader/allocator", imports: []string{module + "/overlay/hostroute", module + "/overlay"}}, 1, 0},
		{file{folder: "meshd/plan", imports: []string{module + "/meshd"}}, 1, 0},
		{file{folder: "meshd", imports: []string{module + "/cmd/meshd"}}, 1, 0},
		{file{folder: "dns", imports: []string{module + "/test/support/eventually"}}, 1, 0},
		{file{folder: "helpers"}, 1, 0},
		{file{folder: "meshd/manager", imports: []string{module + "/meshd/features/floating"}}, 1, 0},
		{file{folder: "meshd/selftest", imports: []string{module + "/meshd/features/web/launch"}}, 1, 0},
		{file{folder: "meshd", imports: []string{module + "/meshd/features/floating"}}, 0, 0},
		{file{folder: "overlay", imports: []string{"github.com/vishvananda/netlink/nl"}}, 0, 1},
		{file{folder: "overlay", test: true, imports: []string{"github.com/vishvananda/netlink"}}, 0, 0},
		{file{folder: "meshd", imports: []string{"go.etcd.io/bbolt"}}, 0, 1},
	} {
		if got := folderProblems(c.f); len(got) != c.folders {
			t.Errorf("%+v: folder rules: %q", c.f, got)
		}
		if got := libraryProblems(c.f); len(got) != c.libraries {
			t.Errorf("%+v: library rules: %q", c.f, got)
		}
	}
}

func folderProblems(f file) []string {
	i := slices.IndexFunc(folderRules(), func(r folderRule) bool { return within(f.folder, r.folder) })
	if i < 0 {
		return []string{f.path + ": no rule for this top-level folder"}
	}
	rule := folderRules()[i]
	var problems []string
	for _, imported := range f.imports {
		folder, ours := strings.CutPrefix(imported, module+"/")
		common := []string{
			"test/support/need", "test/support/eventually", "test/support/example", "test/support/fields", "test/support/long",
			"test/support/memlimit", "test/support/generated", "test/support/packets", "test/support/savedrules",
		}
		if withinAny(folder, common) && (f.test || slices.Contains(f.imports, "testing")) {
			continue
		}
		if f.test && f.folder == "cmd/meshctl" && withinAny(folder, []string{"orchestrator/store", "orchestrator/protocol/capability"}) {
			continue // they prepare the state of their server
		}
		if f.path == "ipvs/ebpf/example_test.go" && folder == "overlay" {
			continue // it shows how a program connects the two
		}
		if ours && within(folder, features) && !mayImportFeatures(f) {
			problems = append(problems, f.path+" imports "+folder+": the core imports no feature; add a hook to meshd/feature")
			continue
		}
		if ours && !withinAny(folder, append(rule.may, rule.folder, base)) {
			problems = append(problems, f.path+" imports "+folder+": "+rule.reason)
		}
	}
	return problems
}

// features is the folder with one folder for each feature.
const features = "meshd/features"

// mayImportFeatures reports whether a file is outside of the core. Tests and their helpers may use the whole daemon.
func mayImportFeatures(f file) bool {
	return f.folder == "meshd" || withinAny(f.folder, []string{features, "cmd", "test"}) ||
		within(f.folder, "meshd") && (f.test || isTestHelper(f.folder))
}

func isTestHelper(folder string) bool {
	return strings.HasSuffix(folder, "test") && folder != "meshd/selftest"
}

// featureBases lists the features that a feature builds on.
var featureBases = map[string][]string{
	"access":    {"devices"},
	"backups":   {"volumes"},
	"dashboard": {"floating", "volumes"},
	"forward":   {"scaling"},
	"volumes":   {"floating"},
}

func TestFeaturesImportOnlyTheirBases(t *testing.T) {
	featureOf := func(folder string) string {
		rest, found := strings.CutPrefix(folder, features+"/")
		if !found {
			return ""
		}
		name, _, _ := strings.Cut(rest, "/")
		return name
	}
	for _, f := range goFiles(t) {
		for _, imported := range f.imports {
			own, other := featureOf(f.folder), featureOf(strings.TrimPrefix(imported, module+"/"))
			if !f.test && own != "" && other != "" && other != own && !slices.Contains(featureBases[own], other) {
				t.Errorf("%s imports the feature %s, which is not among its bases", f.path, other)
			}
		}
	}
}

func libraryProblems(f file) []string {
	if f.test {
		return nil
	}
	var problems []string
	for _, d := range libraryRules() {
		for _, imported := range f.imports {
			if within(imported, d.library) && !withinAny(f.folder, d.at) {
				problems = append(problems, f.path+" imports "+imported+", which is for "+strings.Join(d.at, ", ")+": "+d.reason)
			}
		}
	}
	return problems
}

// Packages with general names tend to collect unrelated code.
func TestPackageNames(t *testing.T) {
	for _, f := range goFiles(t) {
		if slices.Contains([]string{"util", "utils", "common", "types", "helpers", "misc"}, filepath.Base(f.folder)) {
			t.Errorf("%s: name the folder after its content", f.folder)
		}
	}
}

// Each package needs a comment that describes it.
func TestPackageComments(t *testing.T) {
	documented := map[string]bool{}
	for _, f := range goFiles(t) {
		documented[f.folder] = documented[f.folder] || f.comment != ""
	}
	for folder, has := range documented {
		if !has {
			t.Errorf("%s: no package comment", folder)
		}
	}
}

// tableRule matches the line below the head of a Markdown table, with or without pipes at its ends.
var tableRule = regexp.MustCompile(`(?m)^[ \t]*(\|( *:?-+:? *\|)+( *:?-+:?)?|:?-+:? *(\| *:?-+:? *)+\|?)[ \t]*$`)

// go doc prints a Markdown table as one paragraph of pipes.
func TestPackageCommentsHaveNoTables(t *testing.T) {
	for _, f := range goFiles(t) {
		if tableRule.MatchString(f.comment) {
			t.Errorf("%s: the package comment has a Markdown table: use a list or an indented block, or move it to DESIGN.md", f.path)
		}
	}
	for comment, want := range map[string]bool{
		"| a | b |\n|---|---|\n| 1 | 2 |\n": true,
		"| a |\n| :-: |\n":                  true,
		"a | b\n--- | ---:\n":               true,
		"\tgo test -json | tally\n":         false,
		"\t+---+\n\t| a |\n\t+---+\n":       false,
	} {
		if got := tableRule.MatchString(comment); got != want {
			t.Errorf("%q has a table: got %v, want %v", comment, got, want)
		}
	}
}

func withinAny(path string, folders []string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return within(path, folder) })
}

// within reports whether a path is the folder or below it, like the versions of a module (…/v2).
func within(path, folder string) bool {
	return path == folder || strings.HasPrefix(path, folder+"/")
}

func goFiles(t *testing.T) []file {
	t.Helper()
	files, err := parseFiles()
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var parseFiles = sync.OnceValues(func() ([]file, error) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		return nil, err
	}
	var files []file
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || d.Name() == "bin" || d.Name() == "build") {
			return filepath.SkipDir
		}
		if d.IsDir() || filepath.Ext(path) != ".go" {
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly|parser.ParseComments)
		if err != nil {
			return err
		}
		f := file{test: strings.HasSuffix(path, "_test.go"), main: parsed.Name.Name == "main", comment: parsed.Doc.Text()}
		f.path, _ = filepath.Rel(root, path)
		f.folder = filepath.ToSlash(filepath.Dir(f.path))
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			f.imports = append(f.imports, imported)
		}
		files = append(files, f)
		return nil
	})
	return files, err
})
