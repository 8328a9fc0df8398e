// Package mirror makes an exact copy of a directory tree over a stream. Like rsync, it can repeat the copy, and each further pass sends
// only what has changed.
//
// A [Sender] reads the source, and a [Receiver] writes the copy. [Copy] connects the two on one machine. [Walk] and [Writer] read and write
// a tree safely, and other packages use them too.
//
// Sender and Receiver keep the same index of what the copy contains, with a checksum for each block (index.go). So a pass is one stream of
// changes, without round trips in between (wire.go). After an interruption, the receiver first sends its index. If it has none, as after a
// power cut, it reads its files from the disk. The sender skips a file only if any write to it would have changed its timestamps
// (moment.go).
//
// The package trusts neither the tree nor the stream. Both sides resolve one name at a time from open directories, follow no symbolic link,
// and open nothing but directories and regular files (walk.go, writer.go).
//
// The copy has different inode numbers and change times. It lacks SELinux labels, the flags of chattr, and space that was reserved but
// never written, because these belong to the host.
package mirror
