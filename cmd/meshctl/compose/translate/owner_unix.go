//go:build unix

package translate

import (
	"fmt"
	"io/fs"
	"syscall"
)

func ownerOf(info fs.FileInfo) (uid, gid string) {
	stat := info.Sys().(*syscall.Stat_t)
	return fmt.Sprint(stat.Uid), fmt.Sprint(stat.Gid)
}

// Inode returns the number of a file's inode, or zero if it is unknown.
func Inode(file string) uint64 {
	var stat syscall.Stat_t
	_ = syscall.Stat(file, &stat) // it stays zero
	return stat.Ino
}
