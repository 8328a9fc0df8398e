package disk_test

import (
	"testing"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
)

func TestReportFor07(t *testing.T) {
	if got, err := disk.New(disktest.New(t).Config).Report(t.Context(), nil); err != nil || !got.Marked || !got.Stamped {
		t.Errorf("got %+v, %v; want the flags Marked and Stamped", got, err)
	}
}
