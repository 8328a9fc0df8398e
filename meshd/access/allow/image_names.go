package allow

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
)

// isStackImage reports whether a repository has the form STACK_NAME. No public image has it: without a slash, a name stands for an
// official image of Docker Hub, and those have no underscore.
func isStackImage(repository string) bool {
	return strings.Contains(repository, "_") && !strings.Contains(repository, "/")
}

// ownsImages reports whether a repository is a stack's own. a_b_c belongs to the stack a only while the cluster knows no stack a_b.
func ownsImages(v *store.View, stack, repository string) bool {
	fits := func(stack string) bool { return strings.HasPrefix(repository, strings.ToLower(stack)+"_") }
	return isStackImage(repository) && fits(stack) && !slices.ContainsFunc(knownStacks(v), func(other string) bool {
		return other != stack && len(other) >= len(stack) && fits(other)
	})
}

// knownStacks returns the stacks that have services, grants or users.
func knownStacks(v *store.View) []string {
	names := map[string]bool{}
	add := func(stacks ...string) {
		for _, name := range stacks {
			names[name] = true
		}
	}
	for _, s := range v.Services() {
		add(s.Stack())
	}
	for _, s := range v.Stacks() {
		add(s.Name)
	}
	for _, c := range v.Credentials() {
		add(c.Stacks...)
	}
	for _, t := range v.Trusts() {
		add(t.Stacks...)
	}
	return slices.Collect(maps.Keys(names))
}

// hasImages reports whether a repository is a stack's own, or granted to it.
func hasImages(v *store.View, stack, repository string) bool {
	grants := v.Stack(stack)
	return grants != nil && slices.ContainsFunc(grants.Images, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return repository == pattern || open && strings.HasPrefix(repository, prefix)
	}) || ownsImages(v, stack, repository)
}

// HasAllImages reports whether a stack may use every image that a node has.
func HasAllImages(v *store.View, stack string) bool {
	grants := v.Whole().Stack(stack)
	return grants != nil && slices.Contains(grants.Images, "*")
}

// stacksFor returns the stacks of a user that may have a repository.
func stacksFor(v *store.View, u access.User, repository string) []string {
	if len(u.Stacks) > 0 {
		return u.Stacks
	}
	unborn, _, _ := strings.Cut(repository, "_")
	return append(knownStacks(v), unborn)
}

// HasRepository reports whether the cluster's local images and credential helpers serve a user for a repository.
func HasRepository(v *store.View, u access.User, repository string) bool {
	v = v.Whole()
	return !u.Restricted() || slices.ContainsFunc(stacksFor(v, u, repository), func(stack string) bool { return hasImages(v, stack, repository) })
}

// stackOfImage returns the stack of a user to which the name of an image belongs.
func stackOfImage(v *store.View, u access.User, name string) (string, error) {
	repository := sources.Parse(name).Repository
	stacks := stacksFor(v, u, repository)
	i := slices.IndexFunc(stacks, func(stack string) bool { return ownsImages(v, stack, repository) })
	if i < 0 {
		example := "STACK"
		if len(u.Stacks) > 0 {
			example = strings.ToLower(u.Stacks[0])
		}
		return "", errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf(
			"the image name %.200q needs the role admin. Use a name such as %s_web, without a slash, that does not begin with the name of another stack", name, example))
	}
	return stacks[i], nil
}

// ImageName returns the stack for which a restricted user may give an image a name.
func ImageName(v *store.View, u access.User, name string) (string, error) {
	v = v.Whole()
	stack, err := stackOfImage(v, u, name)
	if err != nil {
		return "", err
	}
	repository := sources.Parse(name).Repository
	for _, s := range v.Services() { // its next deploy would run the user's code
		switch {
		case !serviceRuns(s, inRepository(repository)), hasImages(v, s.Stack(), repository) && confinement(v, s).passed():
		case s.Stack() == stack:
			return "", fmt.Errorf("the image name %s is in use: %w", repository, Confined(v, s))
		default:
			return "", errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf(
				"a service that %s may not change runs the image %s: use another name", u.Name, repository))
		}
	}
	return stack, nil
}
