package version

import (
	"runtime/debug"
	"testing"
)

func TestInfo(t *testing.T) {
	setting := func(key, value string) debug.BuildSetting { return debug.BuildSetting{Key: key, Value: value} }
	for _, c := range []struct {
		build debug.BuildInfo
		want  string
	}{
		{debug.BuildInfo{}, "version " + next + "~dev, commit unknown"},
		{debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, "version " + next + "~dev, commit unknown"},
		{debug.BuildInfo{
			Main:     debug.Module{Version: "v1.2.3"},
			Settings: []debug.BuildSetting{setting("vcs.modified", "false"), setting("vcs.revision", "4fe5488")},
		}, "version 1.2.3, commit 4fe5488"},
		{debug.BuildInfo{
			Settings: []debug.BuildSetting{setting("vcs.revision", "4fe5488"), setting("vcs.modified", "true")},
		}, "version " + next + "~dev, commit 4fe5488-dirty"},
	} {
		if got := of(&c.build).String(); got != c.want {
			t.Errorf("%+v: %q, want %q", c.build, got, c.want)
		}
	}
}

// TestVersionsOfPackages checks the conversion of module versions to package versions. The cases are in chronological order.
func TestVersionsOfPackages(t *testing.T) {
	for _, c := range []struct{ module, want string }{
		{"v0.0.0-20261223234807-d778da177bc7", "0.0.0~20261223234807.d778da177bc7"},
		{"v1.2.3-rc.1", "1.2.3~rc.1"},
		{"v1.2.3-rc.1.0.20270101000000-d778da177bc7", "1.2.3~rc.1.0.20270101000000.d778da177bc7"},
		{"v1.2.3", "1.2.3"},
		{"v1.2.3+dirty", "1.2.3+dirty"},
		{"v1.2.4-0.20270102000000-d778da177bc7+dirty", "1.2.4~~20270102000000.d778da177bc7+dirty"},
		{"v1.2.4-rc.1", "1.2.4~rc.1"},
	} {
		if got := packaged(c.module); got != c.want {
			t.Errorf("%s: %q, want %q", c.module, got, c.want)
		}
	}
}

func TestUntaggedBuildsHaveTheNextNumber(t *testing.T) {
	const commit = "20270105000000.d778da177bc7"
	for module, want := range map[string]string{
		"v0.0.0-20270105000000-d778da177bc7+dirty": next + "~~" + commit + "+dirty",
		"v0.6.1-0.20270105000000-d778da177bc7":     next + "~~" + commit,
		"v10.0.1-0.20270105000000-d778da177bc7":    "10.0.1~~" + commit,
		"v0.6.0":                                   "0.6.0",
	} {
		if got := of(&debug.BuildInfo{Main: debug.Module{Version: module}}).Version; got != want {
			t.Errorf("%s: %q, want %q", module, got, want)
		}
	}
}
