// Package archive exports and imports volumes as tar files.
//
// It writes the PAX format, with GNU tar's records for extended attributes and sparse files. It accesses files only through package mirror,
// so that neither a container nor an archive can make it read or write outside of the volume.
//
// The manager that serves the client offers the client's stream to one node, for one request ([Streams]). That node gets an order
// (disk.Order), and then calls the manager over a bulk connection:
//
//	export   client ◄── manager ◄── PUT over bulk ── node ◄── order of that manager
//	import   client ──► manager ◄── GET over bulk ── node ◄── order of the leader
//
// So no peer can ask a node for a tar file. The manager writes the end of an exported archive only after the node has reported success. An
// import rejects an archive without that end.
//
// # Limits
//
//   - Archives contain no sockets and no NFSv4 ACLs.
//   - An import ignores user and group names, and uses the numeric IDs.
//   - To unpack an export exactly, GNU tar needs root and --xattrs --xattrs-include='*'.
//   - BusyBox cannot unpack the sparse files of an export.
package archive
