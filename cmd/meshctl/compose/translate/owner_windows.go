package translate

import "io/fs"

func ownerOf(fs.FileInfo) (uid, gid string) { return "", "" }

// Inode returns zero, because the system has no inodes.
func Inode(string) uint64 { return 0 }
