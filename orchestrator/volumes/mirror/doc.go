// Package mirror makes an exact copy of a directory tree over a stream, in passes that send only what has changed.
//
// Sender and Receiver keep the same index of what the copy contains, with a checksum for each block (index.go). So a pass is one stream of
// changes without questions in between (wire.go). After an interruption, the receiver sends its index first. A receiver without one, as after
// a power cut, reads its files from the disk. A file is skipped only if any write to it would have changed its time stamps (moment.go).
//
// Neither the tree nor the stream is trusted. Both sides resolve one name at a time from open directories, follow no symbolic link, and open
// nothing but directories and regular files (walk.go, writer.go).
//
// The copy has other inode numbers and change times. It lacks what belongs to the host: SELinux labels, the flags of chattr, and space that
// was reserved but never written.
package mirror
