package nodeinfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// The engine's option userns-remap gives containers other user and group IDs than they have on the host.

// idRange is a range of the host's user or group IDs.
type idRange struct{ first, count int }

// idMap lists the ranges that a container's IDs from 0 on are mapped to. It is nil without userns-remap.
type idMap []idRange

// onHost returns the host's ID for an ID in a container.
func (m idMap) onHost(id int) (int, error) {
	if m == nil {
		return id, nil
	}
	rest := id
	for _, r := range m {
		if rest < r.count {
			return r.first + rest, nil
		}
		rest -= r.count
	}
	return 0, fmt.Errorf("the ID %d is beyond the %d that the engine's userns-remap provides", id, id-rest)
}

// Owners maps the owners of files in containers to those on the host.
type Owners struct{ users, groups idMap }

// OnHost returns the host's IDs for a user and a group in a container.
func (o Owners) OnHost(uid, gid int) (int, int, error) {
	uid, uerr := o.users.onHost(uid)
	gid, gerr := o.groups.onHost(gid)
	return uid, gid, cmp.Or(uerr, gerr)
}

// Owners returns the engine's mapping. Its API has none, but the name of its data directory consists of the IDs of the containers' root.
func (n *Describer) Owners(ctx context.Context) (o Owners, err error) {
	root, remapped, err := n.EngineRoot(ctx)
	if err != nil || !remapped {
		return o, err
	}
	uid, gid, _ := strings.Cut(filepath.Base(root), ".")
	if o.users, err = readIDMap(filepath.Join(n.cfg.SubIDDir, "subuid"), uid); err == nil {
		o.groups, err = readIDMap(filepath.Join(n.cfg.SubIDDir, "subgid"), gid)
	}
	return o, err
}

// readIDMap returns the ranges in a subuid(5) or subgid(5) file of the user that has a range from root on.
func readIDMap(path, root string) (idMap, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("the engine has userns-remap: %w", err)
	}
	byUser, user := map[string]idMap{}, ""
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) != 3 || strings.HasPrefix(line, "#") {
			continue
		}
		first, _ := strconv.Atoi(fields[1]) // the engine has checked both numbers
		count, _ := strconv.Atoi(fields[2])
		byUser[fields[0]] = append(byUser[fields[0]], idRange{first, count})
		if fields[1] == root {
			user = cmp.Or(user, fields[0])
		}
	}
	m := byUser[user]
	if m == nil {
		return nil, fmt.Errorf("the engine has userns-remap, but no range in %s starts at its root's ID %s", path, root)
	}
	if strconv.Itoa(m[0].first) != root { // older engines sort the ranges
		slices.SortFunc(m, func(a, b idRange) int { return cmp.Compare(a.first, b.first) })
	}
	return m, nil
}

// LetRootIn lets the root of a remapped container, which mounts the files, pass through their directory. Other users still cannot.
func (o Owners) LetRootIn(dir string) error {
	if o.groups == nil {
		return nil
	}
	return errors.Join(os.Chmod(filepath.Dir(dir), 0o711), os.Chown(dir, 0, o.groups[0].first), os.Chmod(dir, 0o710))
}

// ParseOwner parses the numbers of a user and a group. An empty text means root, as in Swarm.
func ParseOwner(user, group string) (uid, gid int, err error) {
	var ids [2]uint64
	for i, text := range []string{user, group} {
		if ids[i], err = strconv.ParseUint(cmp.Or(text, "0"), 10, 31); err != nil {
			return 0, 0, fmt.Errorf("owner %q is not a number", text)
		}
	}
	return int(ids[0]), int(ids[1]), nil
}
