package translate

import (
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/tree"
	"github.com/compose-spec/compose-go/v2/types"
)

// Sources records the sources of mounts that are written with / or ~ at the start, because the loader makes all paths absolute.
type Sources map[string]string

// writtenAs begins the entries of Sources in the environment of a project, which survives copies and is never printed.
const writtenAs = "written="

var currentDirectory = regexp.MustCompile(`^\$\{?PWD\b`)

// Record is an option of the loader. A path that begins with $PWD counts as relative.
func (w Sources) Record(o *loader.Options) {
	var raw string // the loader casts each value right after it has substituted it
	options := *o.Interpolate
	substitute := options.Substitute
	options.Substitute = func(text string, m template.Mapping) (string, error) {
		raw = text
		return substitute(text, m)
	}
	record := func(source string) {
		if strings.HasPrefix(source, "~") || path.IsAbs(source) && !currentDirectory.MatchString(raw) {
			w[filepath.Clean(paths.ExpandUser(source))] = path.Clean(source)
		}
	}
	entry := tree.NewPath("services", tree.PathMatchAll, "volumes", tree.PathMatchList)
	options.TypeCastMapping = maps.Clone(options.TypeCastMapping)
	options.TypeCastMapping[entry] = func(text string) (any, error) {
		v, _ := format.ParseVolume(text) // the loader reports errors
		record(v.Source)
		return text, nil
	}
	options.TypeCastMapping[entry.Next("source")] = func(text string) (any, error) {
		record(text)
		return text, nil
	}
	o.Interpolate = &options
}

// Attach stores the records in the loaded project.
func (w Sources) Attach(p *types.Project) {
	for source, written := range w {
		add(&p.Environment, writtenAs+source, written)
	}
}

// shown returns a path in a form that is the same on all machines: ./data, ../data or ~/data, or /data for a path on the nodes.
func (p *project) shown(source string) string {
	if written, found := p.Environment[writtenAs+filepath.Clean(source)]; found {
		return written
	}
	relative, err := filepath.Rel(p.WorkingDir, source)
	if err != nil {
		return filepath.ToSlash(source) // on another drive
	}
	if relative != "." && filepath.IsLocal(relative) {
		relative = "./" + relative
	}
	return filepath.ToSlash(relative)
}

// isLocal reports whether a mount refers to a path of this machine.
func (p *project) isLocal(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeBind && !path.IsAbs(p.shown(v.Source))
}

// below returns the path of a file within a directory, and whether it is the directory or in it.
func below(dir, file string) (string, bool) {
	relative, err := filepath.Rel(dir, file)
	return filepath.ToSlash(relative), err == nil && filepath.IsLocal(relative)
}
