// Package archive exports and imports volumes as tar files.
//
// It writes the PAX format, with GNU tar's records for extended attributes and sparse files. It leaves all access to files to package
// mirror, so that neither a container nor an archive can lead it out of the volume.
//
// The client's manager offers its stream to one node for one request. That node gets an order, and calls the manager:
//
//	export   client ◄── manager ◄── PUT over bulk ── node ◄── order of that manager
//	import   client ──► manager ◄── GET over bulk ── node ◄── order of the leader
//
// So no peer can ask a node for a tar file. The manager writes the end of an export only after the node has reported success, and an import
// requires that end.
//
// Archives have no sockets and no ACLs of NFSv4. An import ignores the names of owners. To unpack an export exactly, GNU tar needs root and
// --xattrs --xattrs-include='*'. BusyBox cannot unpack its sparse files.
package archive
