package txn

import (
	"encoding/hex"
	"fmt"
)

// XIDFormat is the format id of gavel's XIDs. Its bytes spell GVL1.
const XIDFormat = 0x47564C31

// gtridLen is the length of the part of a name that all branches of a transaction share: prefix,
// log, dot, sequence. A dot divides it from the rest, and is in neither part of an XID.
const gtridLen = len(NamePrefix) + logChars + 1 + seqChars

// XID returns the name as an XID for the XA statements of MariaDB and MySQL. The XID is
// hexadecimal, so it needs no quoting.
func (n Name) XID() string {
	s := n.String()
	return fmt.Sprintf("X'%s',X'%s',%d", hex.EncodeToString([]byte(s[:gtridLen])),
		hex.EncodeToString([]byte(s[gtridLen+1:])), XIDFormat)
}
