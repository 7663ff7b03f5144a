package xabranch

import "github.com/gavel-tx/gavel/txn"

// FormatID is the formatID of gavel's XIDs.
const FormatID = txn.XIDFormat

// gtridLen is the length of the part of a name that all branches of a transaction share: prefix,
// log, dot, sequence. The dot that follows belongs to neither gtrid nor bqual.
const gtridLen = len(txn.NamePrefix) + 12 + 1 + seqLen

// seqLen is the length of a sequence in a name.
const seqLen = 13

// xidLiteral returns the branch's XID in the syntax of XA statements.
func xidLiteral(name txn.Name) string { return name.XID() }

// ParseXID parses a row of XA RECOVER. It returns false unless the XID has exactly gavel's format.
func ParseXID(format int64, gtrid, bqual int, data []byte) (txn.Name, bool) {
	if format != FormatID || gtrid != gtridLen || bqual <= 0 || gtrid+bqual != len(data) {
		return txn.Name{}, false
	}
	name, err := txn.ParseName(string(data[:gtrid]) + "." + string(data[gtrid:]))
	return name, err == nil
}

// quoteName returns the name as an SQL literal, which also names the branch's user lock.
func quoteName(name txn.Name) string { return "'" + name.String() + "'" }
