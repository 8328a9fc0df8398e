package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
)

// Download returns a backup in an object store, and its name. If name is empty, it returns the newest regular backup in the folder.
func Download(ctx context.Context, from ObjectStore, name string) (data []byte, found string, err error) {
	if err := filestore.Check("", &from); err != nil {
		return nil, "", err
	}
	b := filestore.Bucket(from)
	if name == "" {
		if name, err = newest(ctx, b); err != nil {
			return nil, "", err
		}
	}
	body, _, err := b.Get(ctx, name, 0, 0)
	if err != nil {
		return nil, "", err
	}
	defer body.Close()
	_, file, err := Peek(body) // stops early at other files, which may be huge
	if err == nil {
		data, err = io.ReadAll(file)
	}
	return data, name, err
}

// newest returns the name of the newest backup. It does not choose between schedules, since they may belong to different clusters.
func newest(ctx context.Context, in filestore.Store) (string, error) {
	names, err := list(ctx, in, namePrefix)
	if err != nil {
		return "", err
	}
	bySchedule := map[string]string{}
	for _, name := range names {
		if schedule, _, ok := parseName(name); ok {
			bySchedule[schedule] = max(bySchedule[schedule], name)
		}
	}
	names = slices.Sorted(maps.Values(bySchedule))
	switch len(names) {
	case 0:
		return "", errors.New("the folder has no regular backups")
	case 1:
		return names[0], nil
	}
	return "", fmt.Errorf("the folder has backups of several schedules: name one file. The newest of each are %s", strings.Join(names, ", "))
}
