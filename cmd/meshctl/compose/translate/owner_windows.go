package translate

import "io/fs"

func ownerOf(fs.FileInfo) (uid, gid string) { return "", "" }
