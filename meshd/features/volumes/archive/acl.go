package archive

import (
	"archive/tar"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

// aclRule is an entry of an ACL as Linux stores it after aclVersion (linux/posix_acl_xattr.h).
type aclRule struct {
	Tag, Permissions uint16
	ID               uint32
}

const aclVersion = "\x02\x00\x00\x00"

// aclTags has the tags of rules. Those with a colon are for a user or a group with an ID.
var aclTags = map[string]uint16{"user": 0x01, "user:": 0x02, "group": 0x04, "group:": 0x08, "mask": 0x10, "other": 0x20}

// addACLs adds the ACLs that a header has only as text, as bsdtar and "tar --acls" write them.
func addACLs(e *mirror.Entry, h *tar.Header) error {
	for _, kind := range []string{"access", "default"} {
		name, text := "system.posix_acl_"+kind, h.PAXRecords["SCHILY.acl."+kind]
		if text == "" || h.PAXRecords[xattrRecord+name] != "" {
			continue
		}
		var rules []aclRule
		for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
			rule, ok := parseRule(line)
			if !ok {
				return fmt.Errorf("its ACL has the rule %.80q, which is invalid or lacks a numeric ID; create the archive with tar --xattrs", line)
			}
			if rules = append(rules, rule); kind == "access" && rule.Tag == aclTags["mask"] {
				e.Mode = e.Mode&^0o070 | uint32(rule.Permissions)<<3 // Linux keeps the mask in these bits, and bsdtar does not
			}
		}
		slices.SortFunc(rules, func(a, b aclRule) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
		value, err := binary.Append([]byte(aclVersion), binary.LittleEndian, rules)
		if err != nil {
			return err
		}
		e.Xattrs = append(e.Xattrs, mirror.Xattr{Name: name, Value: string(value)})
	}
	return nil
}

// parseRule parses rules such as "other::r--", "user:70:rw-" and "user:postgres:rw-:70".
func parseRule(line string) (rule aclRule, ok bool) {
	line, _, _ = strings.Cut(line, "#")
	fields := strings.Split(strings.TrimSpace(line), ":")
	if len(fields) < 3 {
		return rule, false
	}
	tag, who := fields[0], cmp.Or(strings.Join(fields[3:], ":"), fields[1])
	if who != "" {
		id, err := strconv.ParseUint(who, 10, 32)
		if err != nil {
			return rule, false
		}
		tag, rule.ID = tag+":", uint32(id)
	}
	for bit, letter := range "xwr" {
		if strings.ContainsRune(fields[2], letter) {
			rule.Permissions |= 1 << bit
		}
	}
	rule.Tag, ok = aclTags[tag]
	return rule, ok
}
