package compose

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/compose-spec/compose-go/v2/utils"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
)

// ErrNoFile means that no Compose file was named or found.
var ErrNoFile = errors.New("there is no compose.yaml or docker-compose.yml in this directory or above it; name the file with -f")

// Options selects a project as the flags of `docker compose` do.
type Options struct {
	Files, EnvFiles, Profiles []string
	ProjectName, Directory    string
	// Stdin returns the file "-".
	Stdin func() io.Reader

	source *composeSource // read once, because a file may be a pipe
	warned bool           // whether WarnOfCommands has been called
}

// AddFlags declares the flags.
func (o *Options) AddFlags(flags *pflag.FlagSet) {
	flags.StringArrayVarP(&o.Files, "file", "f", nil, `Compose file, or "-" for the standard input`)
	flags.StringVarP(&o.ProjectName, "project-name", "p", "", "Name of the project and of its stack")
	flags.StringVar(&o.Directory, "project-directory", "", "Base of relative paths (default: the directory of the first file)")
	flags.StringArrayVar(&o.EnvFiles, "env-file", nil, "Read this file instead of .env")
	flags.StringArrayVar(&o.Profiles, "profile", nil, "Enable a profile")
}

// Name returns the name of the project. It needs no file if a flag or a variable has the name.
func (o *Options) Name(ctx context.Context) (string, error) {
	name := cmp.Or(o.ProjectName, os.Getenv(consts.ComposeProjectName))
	if name != "" {
		return name, cli.WithName(name)(&cli.ProjectOptions{})
	}
	p, err := o.load(ctx, nil)
	if err != nil {
		return "", err
	}
	return p.Name, nil
}

// Load returns the project as Compose loads it. The profiles of the named services are enabled too.
func (o *Options) Load(ctx context.Context, services ...string) (*types.Project, error) {
	p, err := o.load(ctx, services)
	if err != nil {
		return nil, err
	}
	return o.source.resolveFiles(p)
}

// CheckLoaded returns an error if the loader has changed the meaning of a value, so that the project must not be deployed.
func (o *Options) CheckLoaded(p *types.Project) error {
	return o.Locate(cmp.Or(o.source.checkDates(p), o.source.checkHookLines()))
}

// Disk returns the files of this machine, for the translation of a loaded project.
func (o *Options) Disk() translate.Disk {
	return translate.Disk{
		Stat: os.Stat, Lstat: os.Lstat, ReadDir: os.ReadDir, ReadFile: o.source.readNamed, EvalSymlinks: filepath.EvalSymlinks,
	}
}

// Written is like Load, but returns nil if the project has no file. As in Compose, -p alone does not mean the file of the working directory.
func (o *Options) Written(ctx context.Context, services ...string) (*types.Project, error) {
	if o.ProjectName != "" && len(o.Files) == 0 {
		return nil, nil
	}
	p, err := o.Load(ctx, services...)
	if errors.Is(err, ErrNoFile) {
		return nil, nil
	}
	return p, err
}

// Declared returns what the project declares for the named services or for all, or nil if it has no file.
func (o *Options) Declared(ctx context.Context, names []string) (*projects.File, error) {
	p, err := o.Written(ctx, names...)
	if p != nil {
		p, err = p.WithSelectedServices(names, types.IgnoreDependencies)
	}
	if p == nil || err != nil {
		return nil, err
	}
	return &projects.File{Services: p.ServiceNames(), Disabled: p.DisabledServiceNames(), Volumes: translate.OwnVolumes(p)}, nil
}

// load is like Load, but does not read env_file and label_file.
func (o *Options) load(ctx context.Context, services []string) (*types.Project, error) {
	if err := o.read(); err != nil {
		return nil, err
	}
	sources := translate.Sources{}
	p, err := loadProject(ctx, o.source.details(), func(l *loader.Options) {
		o.configure(l)
		sources.Record(l)
	})
	if err != nil {
		return nil, o.source.addLocation(err)
	}
	sources.Attach(p)
	o.source.stack, p.ComposeFiles = p.Name, o.source.names
	return p.WithServicesEnabled(services...)
}

// read finds and reads the files. The .env of the working directory may name them, and that of their directory comes second.
func (o *Options) read() error {
	if o.source != nil {
		return nil
	}
	s, envFiles := &composeSource{}, o.EnvFiles
	if len(envFiles) == 0 {
		envFiles = strings.FieldsFunc(os.Getenv("COMPOSE_ENV_FILES"), func(r rune) bool { return r == ',' })
	}
	pwd, err := os.Getwd()
	if err != nil {
		return err
	}
	found, err := cli.NewProjectOptions(o.Files, cli.WithName(o.ProjectName), cli.WithWorkingDirectory(o.Directory),
		cli.WithEnv([]string{"PWD=" + pwd}), cli.WithOsEnv, cli.WithEnvFiles(envFiles...), s.readDotEnv,
		cli.WithConfigFileEnv, cli.WithDefaultConfigPath, cli.WithEnvFiles(envFiles...), s.readDotEnv)
	if err != nil {
		return err
	}
	if len(found.ConfigPaths) == 0 {
		return ErrNoFile
	}
	for _, path := range found.ConfigPaths {
		s.names = append(s.names, strings.TrimPrefix(path, pwd+string(filepath.Separator)))
	}
	var stdin io.Reader = os.Stdin
	if o.Stdin != nil {
		stdin = o.Stdin()
	}
	if err := s.read(stdin); err != nil {
		return err
	}
	s.env, o.source = found.Environment, s
	s.dir, err = found.GetWorkingDir()
	return err
}

// configure sets the options that cli.ProjectOptions.LoadProject would set. That method cannot take decoded files.
func (o *Options) configure(l *loader.Options) {
	s := o.source
	name := cmp.Or(o.ProjectName, s.env[consts.ComposeProjectName])
	l.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(s.dir))), name != "")
	if l.Profiles = o.Profiles; len(o.Profiles) == 0 {
		l.Profiles = strings.Fields(strings.ReplaceAll(s.env[consts.ComposeProfiles], ",", " "))
	}
	l.ConvertWindowsPaths = utils.StringToBool(s.env["COMPOSE_CONVERT_WINDOWS_PATHS"])
	l.SkipResolveEnvironment, l.SkipResolveLabels = true, true
	l.ResourceLoaders = []loader.ResourceLoader{&includes{source: s, uses: map[string]int{}}}
}
